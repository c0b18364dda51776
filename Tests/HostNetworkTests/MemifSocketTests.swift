// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Testing

@testable import HostNetwork

@Suite struct MemifSocketTests {
  private func inFolder(_ body: (String) throws -> Void) rethrows {
    let directory = "/tmp/weft-\(UUID())"
    defer { try? FileManager.default.removeItem(atPath: directory) }
    try body(directory)
  }

  @Test func aLiveSocketIsRefusedAndAStaleOneReplaced() throws {
    try inFolder { directory in
      let path = "\(directory)/below/a.sock"
      var first: MemifSocket? = try MemifSocket(listeningAt: path)
      #expect(try shell("stat -c %a \(path)").hasPrefix("660"))
      #expect(throws: HostNetworkError.socketInUse(name: path)) {
        try MemifSocket(listeningAt: path)
      }
      // The liveness check must not leave a pending connection.
      #expect(accept(try #require(first).descriptor, nil, nil) == -1)
      first = nil
      #expect(MemifSocket.hasFile(at: path))
      try MemifSocket(listeningAt: path).withdraw()
      #expect(!MemifSocket.hasFile(at: path))
    }
  }

  @Test func whatIsNoSocketStays() throws {
    try inFolder { directory in
      _ = try MemifSocket(listeningAt: "\(directory)/stale")
      try Data("text".utf8).write(to: URL(filePath: "\(directory)/file"))
      try FileManager.default.createSymbolicLink(
        atPath: "\(directory)/link", withDestinationPath: "stale")
      for path in ["\(directory)/file", "\(directory)/link", directory] {
        #expect(throws: HostNetworkError.notASocket(path: path)) {
          try MemifSocket(listeningAt: path)
        }
        #expect(MemifSocket.hasFile(at: path))
      }
    }
  }

  @Test(arguments: [
    "ns=4026532345 ip=10.32.0.1/12 path=/run/netns/c1 iso=1 memif=@/run/memif.sock",
    "ns=2 ip=10.32.0.1/12 path=/run/a.sock memif= file=1",
    "ns=4026532345 ip= path=/run/netns/c1 vlan=eth1.100 file=1",
  ])
  func aRecordOfVersion4IsReadAsItWasWritten(_ rest: String) throws {
    let alias = "weft4 if=memif0 mac=02:00:00:00:00:0a \(rest)"
    let record = try AttachmentRecord(decoding: alias)
    #expect(try record.encoded() == alias && record.isConfigured == rest.hasSuffix("file=1"))
    #expect(record.hasNamespace == !rest.hasPrefix("ns=2"))
    #expect((record.memif == "/run/a.sock") == !record.hasNamespace)
    for wrong in [
      alias + " file=1 file=1", alias + " x=1", alias.replacing("weft4", with: "weft2"),
    ] {
      #expect((try? AttachmentRecord(decoding: wrong)) == nil, "\(wrong)")
    }
  }

  @Test func aRecordOfVersion5IsThatOfADevice() throws {
    let alias =
      "weft5 if=dpdk0 mac=02:00:00:00:00:0a ns=2 ip=10.32.0.5/12 path=/dpdk/net_vhost0 iso=1 dpdk=1"
      + " file=1"
    let record = try AttachmentRecord(decoding: alias)
    #expect(try record.encoded() == alias && record.isDPDK && !record.hasNamespace)
    for wrong in [
      alias.replacing("weft5", with: "weft4"), alias.replacing("iso=1", with: "memif="),
    ] {
      #expect((try? AttachmentRecord(decoding: wrong)) == nil, "\(wrong)")
    }
  }
}

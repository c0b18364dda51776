// SPDX-License-Identifier: Apache-2.0

import CaptureSupport
import Foundation
import IPAM
import Inet
import Testing

/// Parses a real Weave router's database, intact and corrupted.
@Suite struct WeaveDatabaseTests {
  private let file: [UInt8]

  init() throws {
    file = Array(try Data(contentsOf: Capture.directory.appending(path: "weavedata.db")))
  }

  @Test func nameRingPeersAndAddressesAreRead() throws {
    let data = try WeaveDatabase(file: file)
    #expect(data.name == PeerName("02:00:00:00:00:0a"))
    #expect(data.peers == ["192.0.2.2"])
    #expect(data.range == IPv4Prefix("10.40.0.0/16"))
    #expect(data.ring.map(\.key) == ["ring", "entry 10.40.0.0"])
    #expect(
      data.reserved.map { "\($0) \($1)" }.sorted()
        == ["10.40.0.1/16 box", "10.40.0.2/16 weave:expose", "10.40.0.3/16 printer"])
  }

  @Test func tornWriteLeavesTheStateBefore() throws {
    let states = try [32, 4096 + 32].map { place in
      var torn = file
      torn[place] ^= 1
      return try WeaveDatabase(file: torn)
    }
    let whole = try WeaveDatabase(file: file)
    #expect(states.count { $0 == whole } == 1)
  }

  @Test func fileThatIsCutIsRefusedOrComplete() throws {
    let whole = try WeaveDatabase(file: file)
    for length in stride(from: 0, to: file.count, by: 61) {
      let data = try? WeaveDatabase(file: Array(file.prefix(length)))
      #expect(data == nil || data == whole)
    }
  }

  @Test func noWrongByteTraps() {
    var refusals = 0
    for place in file.indices where place % 4096 < 800 {
      for byte: UInt8 in [1, 255] {
        var damaged = file
        damaged[place] = byte
        if (try? WeaveDatabase(file: damaged)) == nil { refusals += 1 }
      }
    }
    #expect(refusals > 100)
  }

  @Test func pagesThatLeadInACircleAreRefused() {
    var circle = file
    for page in 2..<file.count / 4096 {
      let start = page * 4096
      circle[start + 8..<start + 12] = [1, 0, 1, 0]
      circle[start + 24..<start + 32] = [UInt8(page), 0, 0, 0, 0, 0, 0, 0]
    }
    let error = #expect(throws: WeaveDatabaseError.self) { try WeaveDatabase(file: circle) }
    #expect(error?.description == "its page tree is corrupt")
  }
}

// SPDX-License-Identifier: Apache-2.0

import APICore
import HostAPI
import Inet
import Testing

@Suite struct MemifRequestTests {
  private let mac = MACAddress(bits: 0x0200_0000_0005)

  private func request(_ socket: String, netns: String? = nil) -> AttachRequest {
    var request = AttachRequest(netns: netns)
    request.memif = socket
    return request
  }

  @Test func aFileNeedsNoContainer() throws {
    let alone = try request("/run/a.sock").validated()
    #expect(!alone.hasNamespace && alone.namespace == .path("/run/a.sock"))
    let inside = try request("/run/a.sock", netns: "/run/netns/c1").validated()
    #expect(inside.hasNamespace && inside.interface == "memif0")
  }

  @Test(arguments: ["@a", "", "a.sock", "/run/", "/a b", "/a,id=1", "/a\0b"])
  func whatIsNoFileIsRefusedWithoutAContainer(_ socket: String) {
    let error = #expect(throws: RequestValidationError.self) { try request(socket).validated() }
    #expect(error?.field == "memif")
    var detach = DetachRequest()
    detach.memif = socket
    #expect(throws: RequestValidationError.self) { try detach.validated() }
  }

  @Test(arguments: [
    ("@/run/memif.sock", ""), ("@fw", ",socket=fw"),
    ("/run/a", ",socket=/run/a,socket-abstract=no"),
  ])
  func dpdkIsToldWhatDiffersFromItsDefaults(_ socket: String, _ words: String) {
    #expect(MemifReport(socket: socket, mac: mac, mtu: 1450).vdev == "net_memif\(words),mac=\(mac)")
  }

  @Test func attachPrintsWhatTheClientNeedsAndPsWhetherItIsThere() throws {
    var report = AttachmentReport(
      hostInterface: "weft-0", interface: "memif0", netns: "/run/netns/c1", mac: mac,
      addresses: [try #require(IPv4Prefix("10.32.0.5/12"))], state: .attached)
    report.memif = MemifReport(socket: MemifName.usual, mac: mac, mtu: 1450)
    #expect(
      TextReport.text(attached: report) == """
        10.32.0.5
        socket:  @/run/memif.sock
        address: 10.32.0.5/12
        mac:     02:00:00:00:00:05
        mtu:     1450
        dpdk:    --vdev=net_memif,mac=02:00:00:00:00:05

        """)
    let line = "c1 02:00:00:00:00:05 10.32.0.5/12 memif:@/run/memif.sock"
    #expect(TextReport.text([report]) == line + " (no client)\n")
    report.memif?.connected = true
    #expect(TextReport.text([report]) == line + "\n")
  }
}

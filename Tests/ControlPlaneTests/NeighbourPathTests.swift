// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork
import Inet
import Routing
import Testing
import Wire

@testable import Components
@testable import Mesh
@testable import MeshComponents

@Suite struct NeighbourPathTests {
  @Test(arguments: [false, true], [false, true])
  func sleeveCopiesWhatThePeerPropagatesAndTCPOnlyGetsLanes(ecn: Bool, dscp: Bool) throws {
    let local = try #require(UnderlaySocketAddress("192.0.2.1:6783"))
    let remote = try #require(UnderlaySocketAddress("192.0.2.2:6783"))
    let route = SocketRoute(interface: "eth0", sourceAddress: local.address, mtu: 1500)
    var builder = NeighbourPathBuilder(
      underlayPaths: [remote.address: .kernel(route, because: "")], keySlots: [:], sleevePort: 6783,
      hasKernelUnderlay: true, copiesDSCP: dscp, workerCount: 1)
    let link = MeshForwardingState.Neighbour.Link(
      remote: remote, localPort: 6783, isWorking: true, frameLengthMax: 1400,
      datagramLengthMax: 1472, mayFragment: false,
      lanes: LinkLanes(remoteWorkerCount: 2, arePortsOpen: true))
    var neighbour = MeshForwardingState.Neighbour(
      name: PeerName(bits: 2), connectionUID: 1, local: local, isEncrypted: false, fastdp: nil,
      sleeve: link, chosen: .sleeve)
    neighbour.propagatesSleeveECN = ecn
    let overUDP = try #require(builder.path(to: neighbour, by: .sleeve))
    #expect(overUDP.copiedClass == TrafficClass.CopiedBits(ecn: ecn, dscp: dscp))
    #expect(overUDP.sleeve?.lanes.marking == .sourcePort)
    neighbour.needsECNSurvey = true
    builder.ecnFindings.falselyMarked = [neighbour.name]
    let unchecked = try #require(builder.path(to: neighbour, by: .sleeve))
    #expect(unchecked.copiedClass == TrafficClass.CopiedBits(ecn: false, dscp: dscp))
    #expect(unchecked.ignoresMarks && !overUDP.ignoresMarks)
    builder.ecnFindings.passing = [neighbour.name]
    #expect(builder.path(to: neighbour, by: .sleeve)?.copiedClass == overUDP.copiedClass)
    neighbour.sleeve?.bridge = UnderlaySocketAddress("127.0.0.1:4000")
    let overTCP = try #require(builder.path(to: neighbour, by: .sleeve))
    #expect(overTCP.copiedClass == .nothing)
    #expect(
      overTCP.sleeve?.lanes == LanePlan(workerCount: 1, remoteWorkerCount: 2, arePortsOpen: false))
  }

  @Test func framesLeaveVXLANWhilePortsAreAvoided() throws {
    let remote = try #require(UnderlaySocketAddress("192.0.2.2:6783"))
    let route = SocketRoute(interface: "eth0", sourceAddress: .any, mtu: 1500)
    var builder = NeighbourPathBuilder(
      underlayPaths: [remote.address: .kernel(route, because: "")], keySlots: [:], sleevePort: 6783,
      hasKernelUnderlay: true, copiesDSCP: false, workerCount: 1)
    let link = MeshForwardingState.Neighbour.Link(
      remote: remote, localPort: 6783, isWorking: true, frameLengthMax: 1400,
      datagramLengthMax: 1472, mayFragment: false)
    let neighbour = MeshForwardingState.Neighbour(
      name: PeerName(bits: 2), connectionUID: 1, local: remote, isEncrypted: false, fastdp: link,
      sleeve: link, chosen: .fastdp)
    #expect(builder.carrier(of: neighbour) == .fastdp)
    let ports = SleeveAvoidance(lanePorts: 6)
    builder.findings = [neighbour.name: LinkFindings(arePortsOpen: true, avoidance: ports)]
    #expect(builder.carrier(of: neighbour) == .sleeve)
    let sleeve = builder.path(to: neighbour, by: .sleeve)?.sleeve
    #expect(sleeve?.avoidance == ports && sleeve?.lanes.marking == .sourcePort)
  }
}

// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork
import Inet
import KubernetesAPI
import Mesh
import Policy
import Presence
import Replication
import Routing
import ServiceAPI
import ServiceComponents
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

/// Which replicas get new connections while hosts fail, restart and join.
@Suite struct ReplicaAvailabilityTests {
  private let a, b, c: ClusterHost

  /// Host `a` has no replica; `b` has container 2 and `c` container 3.
  init() throws {
    (a, b, c) = (try ClusterHost(1), try ClusterHost(2), try ClusterHost(3))
    try a.write(
      .service, "web",
      #"{"name":"web","address":"10.32.8.1/12","ports":["80"],"replicas":["app=web"]}"#)
    b.arrive(2, labels: ["app": "web"])
    c.arrive(3, labels: ["app": "web"])
    a.meet(b)
    a.meet(c)
  }

  private func serving(_ host: ClusterHost, b first: PeerPath?, c second: PeerPath?) -> [UInt32]? {
    host.paths = [b.name: first, c.name: second].compactMapValues(\.self)
    host.wait()
    return host.serving
  }

  @Test func onlyTheMostAvailableHostsGetNewConnections() {
    #expect(serving(a, b: .upgrading, c: .routed) == [2, 3])
    #expect(serving(a, b: .retained, c: .routed) == [3] && a.replicas == [2, 3])
    #expect(a.parts.balancer.reports[0].replicas.map(\.state) == [.unreachable, .up])
    #expect(serving(a, b: nil, c: .routed) == [3] && a.replicas == [3])
    #expect(serving(a, b: .retained, c: nil) == [2])
  }

  @Test(arguments: [nil, PeerPath.retained])
  func nextDaemonRemembersWhichHostWasDown(path: PeerPath?) throws {
    #expect(serving(a, b: path, c: .routed) == [3])
    let next = try ClusterHost(1, disk: a.disk)
    #expect(next.serving == [3])
    #expect(serving(next, b: .upgrading, c: .upgrading) == [3])
    #expect(serving(next, b: .routed, c: .routed) == [2, 3])
    #expect(try ClusterHost(1, disk: next.disk).serving == [2, 3])
  }

  enum SignOfLife: CaseIterable { case session, restart, rejoin, outlivedTimeout }

  @Test(arguments: SignOfLife.allCases)
  func relayedRouteDoesNotReviveAHostThatWasDown(until sign: SignOfLife) throws {
    b.send(.replicator(.peerUIDs([b.name: 7])))
    a.meet(b)
    #expect(serving(a, b: .silent, c: .routed) == [3])
    let next = try ClusterHost(1, disk: a.disk)
    next.learn(.found([b.name, c.name]))
    next.send(.replicator(.peerUIDs([b.name: 7])))
    #expect(serving(next, b: .relayed, c: .relayed) == [3])
    next.wait(30)
    #expect(next.serving == [3])
    switch sign {
    case .session: next.paths[b.name] = .routed
    case .restart: next.send(.replicator(.peerUIDs([b.name: 8])))
    case .rejoin: next.learn(.forgotten([b.name]), .found([b.name]))
    case .outlivedTimeout: next.wait(30)
    }
    #expect(serving(next, b: .relayed, c: .relayed) == [2, 3])
  }

  @Test func hostThatFailedDuringARestartGetsNoConnections() throws {
    #expect(serving(try ClusterHost(1, disk: a.disk), b: nil, c: .routed) == [3])
  }

  @Test func newHostDoesNotTrustARecordWithoutAPath() throws {
    let newcomer = try ClusterHost(4)
    a.meet(newcomer)
    #expect(serving(newcomer, b: nil, c: .routed) == [3])
  }

  @Test func kubernetesEndpointsOnANodeWithoutADaemonAreDrained() throws {
    try a.write(.service, "web", "")
    var state = KubernetesState()
    let endpoints = ["10.32.0.2:53", "10.32.0.3:53"].map { KubernetesService.Endpoint(read($0)) }
    let port = KubernetesService.Port(transport: .udp, port: 53, nodePort: 99, endpoints: endpoints)
    state.services = [KubernetesService(name: "a/b", clusterIP: read("10.96.0.1"), ports: [port])]
    a.send(.replicator(.kubernetes(state)))
    #expect(serving(a, b: .retained, c: .routed) == [3] && a.replicas == [3, 2])
    #expect(serving(a, b: .retained, c: nil) == [2, 3])
  }

  @Test func hostThatRecordsFlowsAsksANewPeerForItsContainers() throws {
    let host = try ClusterHost(4)
    host.send(.replicator(.membersWanted), .replicator(.membersWanted))
    host.learn(.found([b.name]))
    #expect(host.said.count(where: \.isEmpty) == 1 && host.parts.replicator.needsWaking)
    host.send(.replicator(.membersWanted), .replicator(.membersWanted))
    #expect(host.said.count(where: \.isEmpty) == 2)
  }
}

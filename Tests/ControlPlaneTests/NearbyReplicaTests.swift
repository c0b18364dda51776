// SPDX-License-Identifier: Apache-2.0

import Inet
import ServiceAPI
import TestSupport
import Testing

@testable import Components
@testable import Replication

@Suite struct NearbyReplicaTests {
  private func service(replicas: [String]) -> BalancedService {
    var service = BalancedService(name: "web")
    (service.address, service.nearby) = (.address(read("10.32.8.1/12")), true)
    service.ports = [PortMapping(rawValue: "80")].compactMap(\.self)
    service.replicas = replicas.compactMap(ReplicaSelector.init)
    return service
  }

  private func distance(_ milliseconds: Double, after former: PeerDistance? = nil) -> PeerDistance {
    PeerDistance(roundTrip: .milliseconds(milliseconds), former: former)
  }

  @Test func theNearestHostThatAnswersGetsTheConnections() throws {
    let (client, near, far) = (try ClusterHost(1), try ClusterHost(2), try ClusterHost(3))
    near.arrive(2, labels: ["app": "web"])
    far.arrive(3, labels: ["app": "web"])
    try client.write(
      .service, "web", ReplicatedRecord.body(service(replicas: ["app=web"]).forRecord))
    for host in [near, far] { client.meet(host) }
    #expect(client.serving == [2, 3])
    client.send(.replicator(.peerDistances([near.name: distance(10), far.name: distance(80)])))
    client.wait()
    #expect(client.serving == [2] && client.replicas == [2, 3])
    client.paths[near.name] = .silent
    client.wait()
    #expect(client.serving == [3])
    client.arrive(4, labels: ["app": "web"])
    client.wait()
    #expect(client.serving == [4])
  }

  @Test(arguments: [[], ["app=web", "10.32.0.7@2"]])
  func theRecordHasNoFieldThatReleasedHostsReject(replicas: [String]) {
    let service = service(replicas: replicas)
    #expect(!ReplicatedRecord.body(service.forRecord).contains("\"nearby\""))
    #expect(service.forRecord.fromRecord == service)
  }

  @Test func aRoundTripNearALimitKeepsItsStep() {
    #expect(distance(7) < distance(9) && distance(9, after: distance(7)) == distance(7))
    #expect(distance(11, after: distance(7)) == distance(9) && distance(3000) < .unknown)
  }
}

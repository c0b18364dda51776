// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import Routing
import ServiceAPI
import Testing

@testable import Replication
@testable import ServiceComponents

struct ReplicaLossTests {
  private var tracker = ReplicaLossTracker()

  /// Reports the only replica's state, and returns the number of lost replicas in each second.
  private mutating func run(
    _ state: BalancedServiceReport.State?, reset: BalancedService.Reset? = nil, seconds: Int
  ) throws -> [Int] {
    var service = BalancedService(name: "db")
    (service.address, service.reset) = (.address(try #require(IPv4Prefix("10.32.0.9/24"))), reset)
    let address = try #require(IPv4Address("10.32.0.2"))
    let replicas = state.map { [BalancedServiceReport.Replica(address, weight: 1, state: $0)] }
    tracker.record(["db": BalancedServiceReport(service, replicas: replicas ?? [])])
    return (0..<seconds).map { _ in
      tracker.tick(ClusterView())
      return tracker.lost.count
    }
  }

  @Test mutating func aReplicaThatIsGoneCountsAsLostForAWhile() throws {
    let counts = try run(.up, seconds: 1) + run(nil, seconds: 11)
    #expect(counts == [0, 0, 1, 1, 1, 1, 1, 1, 1, 1, 1, 0])
  }

  @Test mutating func aFailingReplicaIsLostOnlyOnRequest() throws {
    let spared = try run(.failing, seconds: 14)
    #expect(!spared.contains(1) && tracker.problems.isEmpty)
    let lost = try run(.failing, reset: .failing, seconds: 1)
    #expect(lost == [1] && tracker.problems.count == 1)
  }
}

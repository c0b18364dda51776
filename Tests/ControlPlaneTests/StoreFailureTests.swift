// SPDX-License-Identifier: Apache-2.0

import IPAM
import Inet
import Mesh
import Routing
import TestSupport
import Testing

@testable import ControlPlane

@Suite struct StoreFailureTests {
  /// Else they would take the containers of other subnets for machines outside, and hear them.
  @Test func isolatedContainersKeepTheRangeWhenTheStoreFails() {
    let range: IPv4Prefix = read("10.32.0.0/12")
    var options = ControlPlane.Options.plain
    options.allocation = ControlPlane.AllocationOptions(
      settings: .init(range: range, start: .consensus(peerCount: 1)))
    options.allocation?.obstacle = "the store cannot be written"
    var (isolation, outbox) = (Isolation(options), Outbox())
    isolation.hear(.isolationDue, at: MeshInstant(nanoseconds: 0), &outbox)
    var subnets: [IPv4Prefix] = []
    if case .isolation(let rules)? = outbox.next() { subnets = rules.subnets }
    #expect(subnets == [range])
  }
}

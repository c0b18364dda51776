// SPDX-License-Identifier: Apache-2.0

import IPAM
import Inet
import Mesh
import Routing
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import PolicyComponents

@Suite struct StoreFailureTests {
  /// Without the range, containers of other subnets would be allowed as external hosts.
  @Test func isolatedContainersKeepTheRangeWhenTheStoreFails() {
    let range: IPv4Prefix = read("10.32.0.0/12")
    var options = ControlPlaneOptions.plain
    options.allocation = AllocationOptions(
      settings: .init(range: range, start: .consensus(peerCount: 1)))
    options.allocation?.blocker = "the store cannot be written"
    var outbox = EventOutbox()
    IsolationController(options).updateRules(&outbox)
    var subnets: [IPv4Prefix] = []
    if case .event(.isolation(let rules))? = outbox.next() { subnets = rules.subnets }
    #expect(subnets == [range])
  }
}

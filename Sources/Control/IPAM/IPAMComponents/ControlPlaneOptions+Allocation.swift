// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Components
internal import IPAM
package import IPAMAPI

extension ControlPlaneOptions {
  /// The error message for allocation requests while IPAM is disabled.
  package var allocationBlocker: String {
    if mesh == nil {
      "address allocation requires a mesh; specify an address like 10.32.0.5/12, or add a [mesh] "
        + "section to the configuration and restart weftd"
    } else if let blocker = allocation?.blocker {
      "this host cannot allocate addresses: \(blocker)"
    } else {
      "no allocation range is configured; specify an address, or set [ipam] range"
    }
  }

  /// The IPAM status while allocation is disabled. Nil without a mesh or a range.
  package var reportWithoutAllocation: AllocationReport? {
    guard mesh != nil, let allocation else { return nil }
    var report = AllocationReport(
      phase: .off, range: allocation.settings.range,
      defaultSubnet: allocation.settings.defaultSubnet)
    let code: ProblemCode = allocation.isRangeInDoubt ? .rangeOverlapsRoute : .storeFailed
    report.add([Problem(code, allocationBlocker)])
    return report
  }
}

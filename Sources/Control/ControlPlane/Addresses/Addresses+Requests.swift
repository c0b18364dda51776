// SPDX-License-Identifier: Apache-2.0

internal import IPAM
internal import Inet
internal import Mesh
internal import Reports
internal import Store

// What requests about addresses may ask for.
extension Addresses {
  /// Throws if a holder's name cannot be stored.
  static func check(holder: String) throws(ControlPlaneError) {
    guard 1...StoreChange.holderLengthMax ~= holder.utf8.count else {
      throw .request(
        RequestError(
          "whoever is to have the address has a name of \(holder.utf8.count) bytes",
          accepted: "1 to \(StoreChange.holderLengthMax) bytes"))
    }
  }

  /// Whether an address that somebody typed is used although its claim failed like this.
  static func isUsable(despite error: ControlPlaneError) -> Bool {
    switch error {
    case .addressAwaited, .address(.owned(_, _)), .address(.unreachable(_, _)): true
    default: false
    }
  }

  /// Whether a holder has an address, or with nil any.
  func isHeld(_ address: IPv4Address?, by holder: String) -> Bool {
    addresses(of: holder).contains { address == nil || $0.address == address }
  }

  /// Throws if somebody has an address who is neither the host itself nor a service.
  func checkOnlyHostHolds() throws(ControlPlaneError) {
    if let other = firstHolder(besides: HolderReport.host) {
      throw .alreadyAttached(
        "\(other) has addresses of this host; detach it, or release them by DELETE /ip/ID of the"
          + " API; `weft reset --force` does both")
    }
  }

  /// Releases the addresses of services, which the heirs hold from now on, and leaves the ring.
  mutating func handOver(
    at now: MeshInstant, _ outbox: inout Outbox
  ) throws(ControlPlaneError) -> PeerName? {
    for one in holders where one.holder.hasPrefix(HolderReport.service("")) {
      _ = release(nil, of: one.holder, at: now, &outbox)
    }
    return try leave(at: now, &outbox)
  }
}

extension ControlPlane.Options {
  /// Why this host gives out no addresses.
  var allocationObstacle: String {
    if mesh == nil {
      "this weftd has no mesh, and so nobody to agree with about addresses; name one like"
        + " 10.32.0.5/12, or add a [mesh] section to its configuration and restart it"
    } else if let obstacle = allocation?.obstacle {
      "this host gives out no addresses: \(obstacle)"
    } else {
      "the configuration has no range to give out addresses of; name one, or set [ipam] range"
    }
  }

  /// What people see of a host that gives out no addresses; nil without a mesh or a range.
  var reportWithoutAllocation: AllocationReport? {
    guard mesh != nil, let allocation else { return nil }
    return AllocationReport(
      phase: .off, range: allocation.settings.range,
      defaultSubnet: allocation.settings.defaultSubnet, problems: [allocationObstacle])
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork

extension FastPath {
  /// Like `removeLeftovers`, and also removes the underlay's clsact qdisc unless it has other
  /// filters. A daemon that starts after a crash leaves that qdisc in place.
  package static func uninstall(underlay: String?) {
    UplinkFilters.removeLeftovers(withHooks: true)
    removeLeftovers(underlay: nil)
    guard let underlay, var netlink = try? NetlinkSocket(),
      let link = try? netlink.link(named: underlay)
    else { return }
    TCPrograms.detach(from: link.index.rawValue, withHook: true)
  }
}

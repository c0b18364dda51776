// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import HostNetwork
internal import Mesh

/// The container MTU: the configured value, or the underlay MTU minus the VXLAN overhead.
///
/// It is recomputed only on request, so that the status can warn when existing containers exceed
/// what the underlay supports.
struct OverlayMTU {
  /// The MTU for newly attached containers.
  private(set) var value = 0
  /// Whether to recompute the MTU once the underlay is in use.
  private var isDue = false

  /// The underlay's address family, if it is single-stack.
  var onlyFamily: AddressFamily?

  /// Whether to allow for IPv6 outer headers.
  func isForIPv6(_ settings: UnderlaySettings) -> Bool { settings.namesIPv6 || onlyFamily == .ipv6 }

  /// Schedules a recomputation.
  mutating func invalidate() { isDue = true }

  /// Recomputes the MTU if it was invalidated.
  mutating func settleIfDue(
    over link: Link?, _ settings: UnderlaySettings, _ engine: any ForwardingEngine
  ) {
    if isDue { settle(over: link, settings, engine) }
  }

  /// Computes the MTU from the underlay link, or from the default MTU if `link` is nil.
  mutating func settle(
    over link: Link?, _ settings: UnderlaySettings, _ engine: any ForwardingEngine
  ) {
    isDue = false
    value = UnderlayLinkState.overlayMTU(
      wanted: settings.overlayMTU, mtu: link?.mtu,
      frameLengthMax: settings.overlayMTU != nil
        ? engine.frameLengthMax : engine.underlayFrameLengthMax,
      isEncrypted: settings.isEncrypted, isIPv6: isForIPv6(settings))
  }
}

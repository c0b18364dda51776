// SPDX-License-Identifier: Apache-2.0

internal import ControlTypes
internal import Forwarding
internal import HostNetwork
internal import Mesh

/// The MTU of containers: as configured, or else what VXLAN leaves of the underlay's.
///
/// It changes only when something asks for it, so that the status tells if containers that are
/// there have more than an underlay leaves.
struct OverlayMTU {
  /// What containers get that are attached now, in bytes.
  private(set) var value = 0
  /// Whether it is to be settled as soon as the underlay is in use.
  private var isDue = false

  /// The family of the interface's addresses, if they are all of one.
  var onlyFamily: AddressFamily?

  /// Whether there has to be room for outer headers of IPv6.
  func isForIPv6(_ settings: UnderlaySettings) -> Bool { settings.namesIPv6 || onlyFamily == .ipv6 }

  /// It is to be settled anew.
  mutating func invalidate() { isDue = true }

  /// Settles it over an interface, if that is due.
  mutating func settleIfDue(
    over link: Link?, _ settings: UnderlaySettings, _ engine: any ForwardingEngine
  ) {
    if isDue { settle(over: link, settings, engine) }
  }

  /// Settles it over an interface, the usual one if that is nil.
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

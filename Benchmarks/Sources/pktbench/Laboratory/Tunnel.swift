// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Sealing

/// The parameters of a VXLAN tunnel, from one host's point of view.
struct Tunnel: Equatable, Sendable {
  var network: VirtualNetwork
  /// The local underlay address.
  var local: IPv4Address
  var localMAC: MACAddress
  /// The remote underlay address.
  var remote: IPv4Address
  var remoteMAC: MACAddress
  var wireMTU: Int
  /// The containers' MTU.
  var innerMTU: Int

  /// The tunnel of `ForwardingTestbed`, which fits full-size frames.
  static let ofBench = Tunnel(
    network: ForwardingTestbed.network, local: ForwardingTestbed.hostAddress,
    localMAC: ForwardingTestbed.wireMAC,
    remote: ForwardingTestbed.remoteAddress, remoteMAC: ForwardingTestbed.remoteMAC,
    wireMTU: ForwardingTestbed.wireMTU,
    innerMTU: 1500)

  /// The UDP port of VXLAN (RFC 7348).
  static let port: UInt16 = 4789
  /// The outer IPv4, UDP and VXLAN header bytes.
  static let overhead = 20 + 8 + 8

  /// Returns the longest inner frame that fits the underlay MTU.
  func frameLengthMax(by overlay: Overlay, isEncrypted: Bool) -> Int {
    switch (overlay, isEncrypted) {
    case (.vxlan, false): wireMTU - Tunnel.overhead
    case (.vxlan, true):
      // The ESP payload is a multiple of 4 bytes: UDP, VXLAN, the frame and a 2-byte trailer.
      (wireMTU - 20 - FrameKey.Layout.espTextOffset - FrameKey.Layout.espTagLength) / 4 * 4
        - 8 - 8 - 2
    case (.sleeve, false): wireMTU - 20 - 8 - 6 - 14
    case (.sleeve, true): wireMTU - 20 - 8 - FrameKey.Layout.sleeveTextOffset - 14
    }
  }

  /// Returns the IPv6 counterpart of an underlay address.
  static func ipv6(_ address: IPv4Address) -> String { "2001:db8::\(address)" }

  /// The same tunnel from the remote host's point of view.
  var fromTheOtherEnd: Tunnel {
    var other = self
    (other.local, other.remote) = (remote, local)
    (other.localMAC, other.remoteMAC) = (remoteMAC, localMAC)
    return other
  }
}

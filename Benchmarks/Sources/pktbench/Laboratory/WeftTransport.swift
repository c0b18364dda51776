// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Sealing
import Workloads

/// The encapsulation and encryption between two Weft hosts.
struct WeftTransport: Sendable {
  /// A link between two peers, as one of them sees it.
  struct PeerLink: Sendable {
    let overlay: Overlay
    let own: PeerName
    let remote: PeerName
    /// Nil for an unencrypted link.
    let keys: Keys?
  }

  struct Keys: Sendable {
    let sealing: FrameKey
    let opening: FrameKey
  }

  /// The mesh link, or nil for unencrypted VXLAN to a static endpoint.
  var link: PeerLink?
  /// Whether outer packets use UDP sockets with GSO and GRO instead of AF_XDP.
  var usesSockets = false
  var lanes: LanePlan = .single

  /// The UDP port that outer packets go to.
  var udpPort: UInt16 {
    guard let link else { return Tunnel.port }
    return link.overlay == .sleeve ? WeftTransport.sleevePort : WeftTransport.meshPort
  }

  static let sleevePort: UInt16 = 6783
  /// The UDP port for VXLAN between mesh peers.
  static let meshPort: UInt16 = 6784

  /// The first host's outbound key of `esp(isFirst:)` in hexadecimal, for a switch that cannot
  /// derive it.
  static let firstESPKey: (spi: UInt32, secret: String, salt: String) = (
    0x1001, "4d0395cde1c06d89462a100df59a26b958db3d8101c0f0e554a5bb08431f5bc1", "d2d8dc58"
  )

  private static let names = [
    PeerName(bits: 0x02_00_00_00_00_01), PeerName(bits: 0x02_00_00_00_00_02),
  ]

  /// Returns a sleeve transport for the first or second host, unencrypted if `suite` is nil.
  static func sleeve(_ suite: CipherSuite?, isFirst: Bool) throws -> WeftTransport {
    try peers(by: .sleeve, isFirst: isFirst, keys: suite.map { try keys($0, .sleeve, isFirst) })
  }

  /// Returns a VXLAN-in-ESP transport for the first or second host.
  static func esp(isFirst: Bool) throws -> WeftTransport {
    try peers(by: .vxlan, isFirst: isFirst, keys: keys(.aes256gcm, .esp, isFirst))
  }

  /// Returns the transport with AES-256-GCM for an overlay.
  static func encrypted(by overlay: Overlay, isFirst: Bool) throws -> WeftTransport {
    try overlay == .sleeve ? sleeve(.aes256gcm, isFirst: isFirst) : esp(isFirst: isFirst)
  }

  private static func peers(
    by overlay: Overlay, isFirst: Bool, keys: Keys?
  ) throws -> WeftTransport {
    WeftTransport(
      link: PeerLink(
        overlay: overlay, own: names[isFirst ? 0 : 1], remote: names[isFirst ? 1 : 0],
        keys: keys))
  }

  private static func keys(
    _ suite: CipherSuite, _ layout: FrameKey.Layout, _ isFirst: Bool
  ) throws -> Keys {
    // Any key will do: it is not secret here.
    guard suite.isAvailable, let base = SessionKey(bytes: (0..<32).map { UInt8($0) }) else {
      throw ScenarioError(
        .unavailable,
        "\(suite.name) is unavailable on this machine, or there is no memory for its keys")
    }
    let key = { (isFromFirst: Bool, isEncrypting: Bool) in
      let direction: UInt8 = isFromFirst ? 1 : 2
      return suite == .secretbox
        ? FrameKey(secretbox: base, isSenderOutbound: isFromFirst, isEncrypting: isEncrypting)
        : FrameKey(
          suite, layout: layout, isEncrypting: isEncrypting,
          identifier: (layout == .esp ? 0x1000 : 0) + UInt32(direction), from: base,
          nonce: Array(repeating: direction, count: 32), info: Array(repeating: 0, count: 8))
    }
    return Keys(sealing: key(isFirst, true), opening: key(!isFirst, false))
  }
}

extension PeerName {
  /// A testbed peer's short ID: the low 12 bits of its name.
  var laboratoryShortID: ShortID? { ShortID(UInt16(truncatingIfNeeded: bits & 0xFFF)) }
}

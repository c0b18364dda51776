// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Sealing

/// The tunnel implementations compared by the `sleeve` and `encrypted` scenarios.
enum TunnelKind: Equatable, Sendable {
  /// Weft's sleeve over AF_XDP, unencrypted if the suite is nil.
  case sleeve(CipherSuite?)
  /// Weft's VXLAN over AF_XDP.
  case vxlan
  /// Weft's VXLAN in ESP over AF_XDP.
  case esp
  /// Weft's VXLAN over AF_XDP, with GSO and GRO enabled on the underlay and containers.
  case offloadedXDP
  /// Weft's VXLAN over UDP sockets, with the same offloads as `offloadedXDP`.
  case sockets
  /// Two real Weave Net routers.
  case weave(isEncrypted: Bool)
  /// A third-party layer 3 tunnel, by program name.
  case routed(String)

  /// The name in results when this tunnel is the competitor.
  var name: String {
    switch self {
    case .sleeve(nil), .sleeve(.secretbox): "sleeve"
    case .sleeve(let suite?): "sleeve-\(suite.name)"
    case .vxlan: "vxlan"
    case .esp: "esp"
    case .offloadedXDP: "xdp"
    case .sockets: "sockets"
    case .weave: "weave"
    case .routed(let name): name
    }
  }

  /// The name in results when this tunnel is the subject.
  var measureName: String {
    switch self {
    case .sleeve(.secretbox): "sleeve.sealed"
    case .sleeve(let suite?): "sleeve.\(suite.name)"
    case .esp: "encrypted"
    default: name
    }
  }

  /// Whether the underlay has GSO and GRO, and containers have the offloads set by `weft attach`.
  var hasOffloads: Bool { self == .sockets || self == .offloadedXDP }

  /// Returns the longest inner frame that fits the underlay MTU.
  func frameLengthMax(over tunnel: Tunnel) -> Int {
    switch self {
    case .sleeve(let suite): tunnel.frameLengthMax(by: .sleeve, isEncrypted: suite != nil)
    case .weave(let isEncrypted): tunnel.frameLengthMax(by: .sleeve, isEncrypted: isEncrypted)
    case .esp: tunnel.frameLengthMax(by: .vxlan, isEncrypted: true)
    case .vxlan, .offloadedXDP, .sockets: tunnel.frameLengthMax(by: .vxlan, isEncrypted: false)
    case .routed: RoutedTunnelHost.mtu(over: tunnel) + 14
    }
  }

  /// Returns Weft's transport for the first or second host, or nil for a third-party tunnel.
  func transport(isFirst: Bool) throws -> WeftTransport? {
    switch self {
    case .vxlan, .offloadedXDP: WeftTransport()
    case .sockets: WeftTransport(link: nil, usesSockets: true)
    case .weave, .routed: nil
    case .esp: try .esp(isFirst: isFirst)
    case .sleeve(let suite): try .sleeve(suite, isFirst: isFirst)
    }
  }
}

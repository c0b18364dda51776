// SPDX-License-Identifier: Apache-2.0

/// How frames reach another host.
package struct PathReport: Codable, Sendable, Equatable {
  package enum Kind: String, Codable, Sendable {
    /// Straight to the host, over UDP or ESP.
    case direct
    case relayed
    /// Straight to the host over TCP, because UDP is blocked.
    case tcp
    case unreachable = "none"
  }

  package var kind: Kind
  /// The minimum of recent samples; nil until measured, and for Weave Net and earlier releases.
  package var roundTripMilliseconds: Double?
  /// The overlay MTU in bytes, of the first hop if relayed; nil if the host is unreachable.
  package var mtu: Int?
  /// What to change for a better path; nil for a direct path.
  package var advice: String?

  package init(
    kind: Kind, roundTripMilliseconds: Double? = nil, mtu: Int? = nil, advice: String? = nil
  ) {
    self.kind = kind
    self.roundTripMilliseconds = roundTripMilliseconds
    self.mtu = mtu
    self.advice = advice
  }

  private enum CodingKeys: String, CodingKey {
    case kind, mtu, advice
    case roundTripMilliseconds = "round_trip_ms"
  }
}

/// A host and the path to that host.
package struct PeerPathReport: Codable, Sendable, Equatable {
  package var peer: PeerReference
  /// The first relay, if any.
  package var via: PeerReference?
  package var path: PathReport

  package init(peer: PeerReference, via: PeerReference? = nil, path: PathReport) {
    self.peer = peer
    self.via = via
    self.path = path
  }
}

// SPDX-License-Identifier: Apache-2.0

/// How frames reach another host.
package struct PathReport: Codable, Sendable, Equatable {
  package enum Kind: String, Codable, Sendable {
    /// Straight to the host, over UDP or ESP.
    case direct
    case relayed
    /// Straight to the host over TCP, because UDP is blocked or loses packets.
    case tcp
    case unreachable = "none"
  }

  package var kind: Kind
  /// The minimum of recent samples; nil until measured, and for Weave Net and earlier releases.
  package var roundTripMilliseconds: Double?
  /// The share of recent pings without an answer; nil if the path is not pinged.
  package var lossPercent: Double?
  /// The overlay MTU in bytes, of the first hop if relayed; nil if the host is unreachable.
  package var mtu: Int?
  /// What to change for a better path; nil for a direct path.
  package var advice: String?
  /// The paths that were compared, the chosen one included; nil if there is no choice to make.
  package var candidates: [PathCandidateReport]?

  package init(
    kind: Kind, roundTripMilliseconds: Double? = nil, mtu: Int? = nil, advice: String? = nil
  ) {
    self.kind = kind
    self.roundTripMilliseconds = roundTripMilliseconds
    self.mtu = mtu
    self.advice = advice
  }

  private enum CodingKeys: String, CodingKey {
    case kind, mtu, advice, candidates
    case roundTripMilliseconds = "round_trip_ms"
    case lossPercent = "loss_percent"
  }
}

/// One way to a host, and why frames take it or do not.
package struct PathCandidateReport: Codable, Sendable, Equatable {
  package var kind: PathReport.Kind
  /// The remote address of a direct path.
  package var address: String?
  /// The relay of a relayed path.
  package var via: PeerReference?
  package var roundTripMilliseconds: Double?
  package var lossPercent: Double?
  /// `chosen`, or a word for the reason why not.
  package var verdict: String

  package init(kind: PathReport.Kind, verdict: String) {
    self.kind = kind
    self.verdict = verdict
  }

  private enum CodingKeys: String, CodingKey {
    case kind, address, via, verdict
    case roundTripMilliseconds = "round_trip_ms"
    case lossPercent = "loss_percent"
  }
}

/// A host and the path to that host.
package struct PeerPathReport: Codable, Sendable, Equatable {
  package var peer: PeerReference
  /// The first relay, if any.
  package var via: PeerReference?
  package var path: PathReport
  /// The address and port to which frames are sent; nil if the peer is relayed or unreachable.
  package var address: String?
  /// The encrypted bytes since the peer became reachable, including heartbeats and what either host
  /// relays for others. Both are nil if frames travel in clear, and from versions before 0.8.
  package var receivedBytes: UInt64?
  package var sentBytes: UInt64?

  package init(peer: PeerReference, via: PeerReference? = nil, path: PathReport) {
    self.peer = peer
    self.via = via
    self.path = path
  }

  private enum CodingKeys: String, CodingKey {
    case peer, via, path, address
    case receivedBytes = "received_bytes"
    case sentBytes = "sent_bytes"
  }
}

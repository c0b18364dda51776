// SPDX-License-Identifier: Apache-2.0

/// How frames reach a peer.
public struct MeshPathStatus: Sendable, Equatable {
  public enum Kind: Sendable { case direct, relayed, tcp, unreachable }

  /// A way to the peer that was considered.
  public struct Candidate: Sendable, Equatable {
    public var kind: PathKind
    public var quality: PathQuality?
    public var verdict: PathVerdict
  }

  public var kind: Kind
  public var roundTrip: Duration?
  /// The fraction of pings without an answer; nil if the path is not pinged.
  public var loss: Double?
  /// The overlay MTU in bytes, of the first hop if relayed; nil if the peer is unreachable.
  public var mtu: Int?
  /// What to change for a better path; nil for a direct path.
  public var advice: String?
  /// Empty for a peer without a table of paths.
  public var candidates: [Candidate] = []

  /// The advice for a host that does not answer, which is more often down than filtered.
  public static func adviceForSilentHost(port: UInt16) -> String {
    "weftd does not answer: run 'weft start' there or, if weftd is running, open TCP \(port)"
  }
}

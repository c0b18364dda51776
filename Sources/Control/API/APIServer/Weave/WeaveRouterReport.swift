// SPDX-License-Identifier: Apache-2.0

import DNSAPI
import ForwardingAPI
import FoundationEssentials
import HostAPI
import IPAMAPI
import Inet
import Mesh
import StatusAPI

/// Mesh and data plane state in the form of Weave Net's router report. Source of both the JSON and
/// the text output.
struct WeaveRouterReport: Sendable {
  let mesh: MeshReport
  /// Describes the underlay, like `eth0 (via AF_XDP)`.
  let interface: String
  /// Frames received and dropped by the workers, and frames dropped by the kernel.
  let frames: (received: UInt64, dropped: UInt64, kernelDropped: UInt64)
  let macs: [MACReport]
  /// Nil if IPAM is disabled.
  let allocation: AllocationReport?
  /// Nil if DNS is disabled.
  let names: DNSStatusReport?
  let now: Date
  private let nicknames: [PeerName: String]

  static let protocolVersion = 2

  /// Pass `names` to include the DNS records, which `status` omits.
  init(
    _ mesh: MeshReport, status: StatusReport, macs: [MACReport], names: DNSStatusReport? = nil,
    now: Date
  ) {
    self.mesh = mesh
    self.macs = macs
    self.now = now
    allocation = status.allocation
    self.names = names ?? status.names
    let underlay = status.underlay
    let means: String =
      switch underlay.method {
      case .memif: "memif"
      case .dpdk: "DPDK"
      case .xdp: "AF_XDP"
      case .socket, .segments: "UDP sockets"
      }
    interface = "\(underlay.interface ?? "all interfaces") (via \(means))"
    frames = (
      status.frames.received, status.frames.dropped,
      status.ports.reduce(0) { $0 &+ $1.kernelDrops.total }
    )
    nicknames = Dictionary(mesh.peers.map { ($0.name, $0.nickname) }) { first, _ in first }
  }

  var name: PeerName { mesh.peers.first?.name ?? .unknown }

  var nickname: String { mesh.peers.first?.nickname ?? "" }

  /// Empty for an unknown peer.
  func nickname(of peer: PeerName) -> String {
    nicknames[peer] ?? ""
  }

  /// The peer that hosts a MAC address; `.unknown` behind a static VTEP.
  func host(of entry: MACReport) -> PeerName {
    entry.port != nil ? name : entry.peer ?? .unknown
  }

  /// Formats a peer as `name(nickname)`.
  func label(of peer: PeerName) -> String { "\(peer)(\(nickname(of: peer)))" }

  /// Returns the `Info` column for a connection: its encapsulation and peer, or its error.
  func info(of connection: MeshReport.Connection) -> String {
    switch connection.state {
    case .pending, .established:
      guard let peer = connection.peer else { return "" }
      let known = nickname(of: peer)
      let nickname = known.isEmpty ? connection.nickname : known
      let carrier = WeaveCompatibleRenderer.padded(connection.overlay ?? "none", to: 6)
      let text = "\(carrier) \(peer)(\(nickname))"
      guard mesh.isEncrypted else { return text }
      let sealing = isEncrypted(connection) ? "encrypted" : "unencrypted"
      return "\(WeaveCompatibleRenderer.padded(sealing, to: 11)) \(text)"
    case .failed: return "\(connection.problem), retry: \(retryTime(of: connection))"
    case .waiting: return "until: \(retryTime(of: connection))"
    case .retrying: return connection.problem
    case .connecting, .suspended, .restarting: return ""
    }
  }

  /// Whether the data path is encrypted. Falls back to the TCP session's state until a data path is
  /// chosen.
  private func isEncrypted(_ connection: MeshReport.Connection) -> Bool {
    connection.attributes.isEmpty
      ? connection.isEncrypted == true : connection.attributes["encrypted"] == "true"
  }

  /// The time of the next attempt in Go's format, or "never".
  private func retryTime(of connection: MeshReport.Connection) -> String {
    guard let wait = connection.retryAfter else { return "never" }
    let parts = wait.components
    let seconds = TimeInterval(parts.seconds) + TimeInterval(parts.attoseconds) / 1e18
    let text = (now + seconds).formatted(.iso8601)
    return text.replacing("T", with: " ").replacing("Z", with: " +0000 UTC")
  }
}

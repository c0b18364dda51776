// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet
internal import Mesh
internal import MeshAPI

/// Adds to the state machine's report how frames reach each neighbour.
struct ConnectionReporter {
  let forwarding: MeshForwardingState
  let paths: NeighbourPathBuilder
  let underlayPaths: [UnderlayAddress: UnderlayPath]
  let restarting: [MeshForwardingState.Neighbour]
  let crashGateways: CrashGateways

  /// `isKnown` reports whether a peer is in the forwarding tables, and `title` formats a peer.
  func complete(
    _ report: inout MeshReport, isKnown: (PeerName) -> Bool, title: (PeerName) -> String
  ) {
    let neighbours = Dictionary(forwarding.neighbours.map { ($0.name, $0) }) { $1 }
    for index in report.connections.indices {
      guard let peer = report.connections[index].peer, let neighbour = neighbours[peer],
        neighbour.isEstablished
      else { continue }
      if isKnown(peer) {
        describeFrames(to: neighbour, in: &report.connections[index])
      } else {
        report.connections[index].problem =
          """
          cannot forward to this peer: it has no unique short ID, or the forwarding tables are full
          """
      }
    }
    for neighbour in restarting where neighbours[neighbour.name] == nil {
      var line = MeshReport.Connection(
        address: neighbour.fastdp?.remote.map { "\($0)" } ?? "", isOutbound: true,
        state: .restarting)
      (line.peer, line.overlay) = (neighbour.name, OverlayKind.fastdp.rawValue)
      line.overlayReason = "its kernel fast path keeps forwarding until the daemons reconnect"
      line.isEncrypted = false
      report.connections.append(line)
    }
    for (name, route) in crashGateways.routes.sorted(by: { $0.key < $1.key }) {
      var line = MeshReport.Connection(address: "", isOutbound: true, state: .restarting)
      (line.peer, line.overlay, line.isEncrypted) = (name, OverlayKind.fastdp.rawValue, false)
      line.overlayReason = "its kernel fast path is reached through \(title(route.gateway))"
      report.connections.append(line)
    }
  }

  /// Fills in a connection's overlay and underlay, or the reason why it cannot forward.
  private func describeFrames(
    to neighbour: MeshForwardingState.Neighbour, in connection: inout MeshReport.Connection
  ) {
    var neighbour: MeshForwardingState.Neighbour = neighbour
    if let direct = forwarding.directLinks[neighbour.name]?.neighbour, direct.isEstablished {
      let isBlocked: Bool = neighbour.sleeve?.isWorking != true
      neighbour = direct
      connection.overlayReason =
        isBlocked
        ? "on a direct path, because UDP to the session's address is blocked"
        : "on a better path than the session's: see 'weft status paths'"
    }
    guard neighbour.sleeve?.bridge == nil else { return connection.underlay = "tcp" }
    let carrier = paths.carrier(of: neighbour)
    if let carrier, carrier != neighbour.chosen {
      connection.overlay = carrier.rawValue
      connection.overlayReason = paths.reasonForSleeve(to: neighbour)
    }
    switch carrier.flatMap({ neighbour.link(by: $0) })?.remote.flatMap({ underlayPaths[$0.address] }
    ) {
    case .direct?: connection.underlay = "xdp"
    case .kernel(_, let reason)?:
      connection.underlay = "socket"
      connection.underlayReason = reason
    case .none(let reason)?: connection.problem = "cannot forward to this peer: \(reason)"
    case nil: connection.problem = "cannot forward to this peer: its address is not known yet"
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

import Inet

extension TextReport {
  /// `weft status connections`: how each peer is reached, or why it is not.
  package static func text(_ connections: [ConnectionReport]) -> String {
    var table = TextTable(columns: [
      ("", .left), ("ADDRESS", .left), ("STATE", .left), ("OVERLAY", .left), ("ENCRYPTED", .left),
      ("KEY AGE", .right), ("MTU", .right), ("PEER", .left), ("REMARK", .left),
    ])
    for connection in connections {
      let arrow =
        switch connection.direction {
        case .inbound: "<-"
        case .outbound: "->"
        case nil: ""
        }
      table.append([
        arrow, connection.address ?? "-", connection.state.rawValue, connection.overlay ?? "-",
        encryption(connection),
        connection.security.map { duration(UInt64(clamping: $0.keyAgeSeconds)) } ?? "-",
        (connection.mtu ?? connection.path?.mtu).map { "\($0)" } ?? "-",
        connection.peer.map(label) ?? "-",
        remark(connection),
      ])
      if let refusals = refusals(connection.security) {
        table.append(Array(repeating: "", count: table.columnCount - 1) + [refusals])
      }
    }
    return table.text()
  }

  /// Returns the protection of a relayed path, the cipher suite of a direct one or, until that is
  /// up, whether it will be encrypted.
  private static func encryption(_ connection: ConnectionReport) -> String {
    if connection.via != nil, let protection = connection.protection {
      return protection == "clear" ? "no" : protection.replacing("_", with: "-")
    }
    return connection.security?.suite ?? connection.encrypted.map { $0 ? "yes" : "no" } ?? "-"
  }

  /// Formats the authentication and replay failure counts; nil if both are zero.
  private static func refusals(_ security: EncryptionReport?) -> String? {
    guard let refused = security?.refused, refused.total > 0 else { return nil }
    return "refused \(refused.notAuthentic) not authentic, \(refused.replayed) replayed"
  }

  private static func label(_ peer: PeerReference) -> String { "\(peer.name)(\(peer.nickname))" }

  private static func remark(_ connection: ConnectionReport) -> String {
    var parts: [String] = []
    if let via = connection.via { parts.append("via \(label(via))") }
    if !connection.problem.isEmpty { parts.append(connection.problem) }
    if !connection.overlayReason.isEmpty { parts.append(connection.overlayReason) }
    if connection.underlay == "kernel" { parts.append("carried by the kernel") }
    // Workers always carry encrypted frames, so that needs no explanation.
    let isUsual: Bool = connection.underlay == "segments" && connection.encrypted == true
    if !connection.underlayReason.isEmpty, !isUsual {
      let carrier = connection.underlay == "segments" ? "the workers" : "the kernel's sockets"
      parts.append("by \(carrier): \(connection.underlayReason)")
    }
    if let time = connection.path?.roundTripMilliseconds.map(milliseconds) {
      parts.append("round trip \(time)")
    }
    if let advice = connection.path?.advice { parts.append(advice) }
    if let seconds = connection.retrySeconds { parts.append("retry in \(duration(seconds))") }
    return parts.joined(separator: "; ")
  }

  /// The mesh's lines in `weft status`.
  package static func mesh(_ mesh: MeshSummaryReport?) -> [(String, String)] {
    guard let mesh else { return [] }
    let counts = mesh.connections.sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }
    return [
      (
        "Mesh",
        "\(label(mesh.peer)), TCP and UDP port \(mesh.port), "
          + encryption(of: mesh)
      ),
      (
        "Peers",
        "\(mesh.peers), connections: " + (counts.isEmpty ? "none" : counts.joined(separator: ", "))
      ),
    ] + membership(mesh) + [("", "")]
  }

  package static func endpoints(_ endpoints: [VTEPReport]) -> TextTable {
    var table = TextTable(columns: [
      ("ADDRESS", .left), ("VNI", .right), ("PORT", .right), ("STATE", .left),
      ("NEXT HOP", .left), ("INTERFACE", .left), ("SOURCE", .left), ("REASON", .left),
    ])
    for endpoint in endpoints {
      table.append([
        endpoint.address.description, "\(endpoint.vni)", "\(endpoint.port)",
        endpoint.state.rawValue, endpoint.nextHopMAC?.description ?? "-",
        endpoint.outInterface ?? "-", endpoint.sourceAddress?.description ?? "-",
        endpoint.reason,
      ])
    }
    return table
  }

  package static func milliseconds(_ time: Double) -> String {
    "\(max(1, (time * 10).rounded()) / 10) ms"
  }
}

extension WeaveCompatibleRenderer {
  /// `weave status targets`: one per line, as the user entered them.
  package static func targets(_ targets: [String]) -> String { lines(targets) }

  /// `weave status peers`: each peer followed by its connections.
  package static func peers(_ peers: [MeshPeerReport]) -> String {
    lines(
      peers.flatMap { peer in
        ["\(peer.name)(\(peer.nickname))"]
          + peer.connections.map { connection in
            let name = "\(connection.peer.name)(\(connection.peer.nickname))"
            return [
              "   " + arrow(connection.outbound), padded(connection.address, to: 21),
              padded(name, to: 37),
              connection.established ? "established" : connection.isTunnel ? "tunnel" : "pending",
            ].joined(separator: " ")
          }
      })
  }
}

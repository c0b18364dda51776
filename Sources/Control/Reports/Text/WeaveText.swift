// SPDX-License-Identifier: Apache-2.0

import Inet

/// The mesh as Weave prints it, byte for byte: people have scripts that read it.
///
/// Each line ends in a line break. What others say of themselves cannot steer the terminal.
package enum WeaveText {
  /// `status targets`: one on each line, as typed.
  package static func targets(_ targets: [String]) -> String { lines(targets) }

  /// `status peers`: each peer, and its connections below it.
  package static func peers(_ peers: [MeshPeerReport]) -> String {
    lines(
      peers.flatMap { peer in
        ["\(peer.name)(\(peer.nickname))"]
          + peer.connections.map { connection in
            let name = "\(connection.peer.name)(\(connection.peer.nickname))"
            return [
              "   " + arrow(connection.outbound), padded(connection.address, to: 21),
              padded(name, to: 37),
              connection.established ? "established" : "pending",
            ].joined(separator: " ")
          }
      })
  }

  /// `ps`: a word for each container, its MAC address and its addresses, with one blank between.
  package static func containers(_ attachments: [AttachmentReport]) -> String {
    lines(
      attachments.map { one in
        let label: String = one.container ?? ContainerNamespace.label(one.netns)
        // Scripts count fields, and `pid 42` would be two.
        let word: String = label.split(separator: " ").joined(separator: ":")
        return ([word, "\(one.mac)"] + one.addresses.map(\.description)).joined(separator: " ")
      })
  }

  /// Who dialled: we, or the other end.
  package static func arrow(_ isOutbound: Bool) -> String { isOutbound ? "->" : "<-" }

  /// Text with blanks behind it up to a width.
  package static func padded(_ text: String, to width: Int) -> String {
    text + String(repeating: " ", count: max(0, width - text.unicodeScalars.count))
  }

  /// Each with a line break, and without what could steer a terminal.
  package static func lines(_ lines: [String]) -> String {
    lines.map { TextTable.printable($0) + "\n" }.joined()
  }
}

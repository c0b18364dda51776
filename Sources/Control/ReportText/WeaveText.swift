// SPDX-License-Identifier: Apache-2.0

import Inet
package import Reports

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

/// Addresses as Weave prints them.
extension WeaveText {
  /// `status ipam`: a line for each host with addresses to give, this one first; nothing until the
  /// range is divided.
  package static func shares(_ allocation: AllocationReport) -> String {
    lines(
      allocation.shares.enumerated().map { index, share in
        let name = padded("\(share.owner.name)(\(share.owner.nickname))", to: 37)
        let count = "\(share.count)"
        let blanks = String(repeating: " ", count: max(0, 8 - count.count))
        let part = percentage(share.count, of: allocation.rangeCount)
        let remark =
          index == 0
          ? "(\(allocation.activeCount) active)" : share.isReachable ? "" : "- unreachable!"
        return "\(name) \(blanks)\(count) IPs (\(part)% of total) \(remark)"
      })
  }

  /// How far the range is divided, as in `status`.
  package static func phase(_ allocation: AllocationReport) -> String {
    switch allocation.phase {
    case .idle, .priming, .left, .off: return allocation.phase.rawValue
    case .electing:
      let consensus = allocation.consensus
      return "awaiting consensus (quorum: \(consensus?.quorum ?? 0), "
        + "known: \(consensus?.known ?? 0))"
    case .ready:
      if !allocation.shares.contains(where: { $0.isReachable && $0.count > 0 }) {
        return "all IP ranges owned by unreachable peers - use 'rmpeer' if they are dead"
      }
      return allocation.waiting.contains { !$0.isClaim }
        ? "waiting for IP(s) to become available" : "ready"
    }
  }

  /// One decimal and at least four characters, like `06.2`; halves go to the even digit, as in C.
  private static func percentage(_ count: UInt64, of total: UInt64) -> String {
    let (whole, rest) = (min(count, total) * 1000).quotientAndRemainder(dividingBy: total)
    let isUp = rest * 2 > total || (rest * 2 == total && !whole.isMultiple(of: 2))
    let tenths = whole + (isUp ? 1 : 0)
    return (tenths < 100 ? "0" : "") + "\(tenths / 10).\(tenths % 10)"
  }
}

extension WeaveText {
  /// `status dns`: a line for each name, with its container, and the host that it is on.
  package static func names(_ names: DNSStatusReport) -> String {
    let domain = ".\(names.domain)"
    return lines(
      (names.entries ?? []).map { entry in
        let isWithin = entry.hostname.lowercased().hasSuffix(domain.lowercased())
        let name = isWithin ? String(entry.hostname.dropLast(domain.count)) : entry.hostname
        let container = String(ContainerNamespace.label(entry.container).prefix(12))
        let blanks = String(repeating: " ", count: 12 - container.count)
        return "\(padded(name, to: 12)) \(padded("\(entry.address)", to: 15)) "
          + "\(blanks)\(container) \(entry.origin.name)"
      })
  }
}

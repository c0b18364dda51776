// SPDX-License-Identifier: Apache-2.0

import Inet
package import Reports

/// Renders reports byte for byte like Weave Net, because users' scripts parse them. Control
/// characters in peer-supplied strings are escaped.
package enum WeaveCompatibleRenderer {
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
              connection.established ? "established" : "pending",
            ].joined(separator: " ")
          }
      })
  }

  /// `weave ps`: each container's ID, MAC address and IP addresses, separated by spaces.
  package static func containers(_ attachments: [AttachmentReport]) -> String {
    lines(
      attachments.map { one in
        let label: String = one.container ?? ContainerNamespace.label(one.netns)
        // Scripts count fields, and `pid 42` would be two.
        let word: String = label.split(separator: " ").joined(separator: ":")
        return ([word, "\(one.mac)"] + one.addresses.map(\.description)).joined(separator: " ")
      })
  }

  package static func arrow(_ isOutbound: Bool) -> String { isOutbound ? "->" : "<-" }

  /// Right-pads with spaces.
  package static func padded(_ text: String, to width: Int) -> String {
    text + String(repeating: " ", count: max(0, width - text.unicodeScalars.count))
  }

  /// Escapes control characters and terminates each line with a newline.
  package static func lines(_ lines: [String]) -> String {
    lines.map { TextTable.printable($0) + "\n" }.joined()
  }
}

extension WeaveCompatibleRenderer {
  /// `weave status ipam`: one line per peer that owns address space, local peer first. Empty before
  /// the initial consensus.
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

  /// The IPAM status line of `weave status`.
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

  /// Formats a percentage like C's `%04.1f`, rounding halves to even.
  private static func percentage(_ count: UInt64, of total: UInt64) -> String {
    let (whole, rest) = (min(count, total) * 1000).quotientAndRemainder(dividingBy: total)
    let isUp = rest * 2 > total || (rest * 2 == total && !whole.isMultiple(of: 2))
    let tenths = whole + (isUp ? 1 : 0)
    return (tenths < 100 ? "0" : "") + "\(tenths / 10).\(tenths % 10)"
  }
}

extension WeaveCompatibleRenderer {
  /// `weave status dns`: one line per record, with its address, container and peer.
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

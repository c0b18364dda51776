// SPDX-License-Identifier: Apache-2.0

/// The routing rules in a container, and what follows from them for `ReplyRoutes`.
struct ContainerRoutingRules {
  struct Rule {
    let priority: UInt32
    let mark: UInt32?
    let hasInputInterface: Bool
    /// `FRA_PROTOCOL`, which the kernel only stores.
    let origin: UInt8

    var isWefts: Bool { mark.map(ReplyRoutes.isMark) == true }
  }

  private static let mainPriority: UInt32 = 32_766

  /// In the kernel's order.
  let all: [Rule]

  /// Whether the container routes by marks of its own, as VPNs and transparent proxies do.
  var hasOwnMarks: Bool { all.contains { $0.mark != nil && !$0.isWefts } }

  /// Weft's rules for requests. They exist exactly while Weft's sysctls are in force.
  var requestRules: [Rule] { all.filter { $0.isWefts && $0.hasInputInterface } }

  /// Just before the container's first rule. The kernel puts a rule without a priority before all
  /// others, so a lower number would lift such rules above those that name a priority.
  var replyPriority: UInt32 {
    let own: [UInt32] = all.filter { !$0.isWefts && $0.priority > 0 }.map(\.priority)
    return max(3, own.reduce(Self.mainPriority) { min($0, $1) }) - 1
  }

  var requestPriority: UInt32 { replyPriority - 1 }

  /// Weft's rules with an outdated priority, those for replies first.
  var misplaced: [Rule] {
    let (request, reply): (UInt32, UInt32) = (requestPriority, replyPriority)
    return all.reversed().filter {
      $0.isWefts && $0.priority != ($0.hasInputInterface ? request : reply)
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

package import APICore
internal import Inet

/// A claim that has lost, and the claim that it has lost to.
package struct ClaimConflict: Equatable, Sendable {
  package let loser: Claim
  package let winner: Claim

  /// Whether the loser must do without the resource. Otherwise it keeps what the winner leaves: the
  /// host's other addresses for a port, the other ports of an address, other networks for a name.
  package var isDenial: Bool {
    switch (winner.resource, loser.resource) {
    case (.hostPorts(let won), .hostPorts(let lost)):
      winner.owner.kind.portHold != .shadowing && won.covers(lost)
        || [winner, loser].allSatisfy { $0.owner.kind.portHold == .exclusive }
    case (.virtualPort, _): true
    default: false
    }
  }

  /// Whether the loser cannot affect later claims in any way that the winner does not.
  var isRedundant: Bool {
    if case .hostPorts = loser.resource { false } else { loser.resource == winner.resource }
  }

  package var isWithinGroup: Bool { loser.group != nil && loser.group == winner.group }

  /// For the status and `weft why`.
  package var reason: String {
    switch loser.resource {
    case .hostPorts(let ports):
      "\(loser.owner) is not published on port \(firstSharedPort(of: ports))"
        + (isDenial ? ", which \(winner.owner) has" : " where \(winner.owner) has that port")
        + "; choose another port for one of them"
    case .address, .virtualPort:
      "\(loser.owner) has the same address as \(winner.owner), which gets the ports that both "
        + "have; remove one of them"
    case .networkName:
      "\(loser.resource) leads to \(winner.owner), and not to \(loser.owner); rename one of them"
    case .name: "\(loser.owner) has the same name as \(winner.owner); remove one of them"
    }
  }

  /// For a request that would make the losing claim.
  package var refusal: (code: RefusalCode, message: String) {
    let (code, text): (RefusalCode, String) =
      switch loser.resource {
      case .hostPorts(let ports):
        (.portTaken, "has port \(firstSharedPort(of: ports)); choose another port")
      case .address, .virtualPort: (.addressTaken, "has \(loser.resource); choose another address")
      case .name, .networkName:
        (.nameTaken, "already has that name; choose another, or remove it with `weft service rm`")
      }
    return (code, winner.refusal ?? "\(winner.owner) \(text)")
  }

  private func firstSharedPort(of lost: HostPorts) -> UInt16 {
    guard case .hostPorts(let won) = winner.resource else { return lost.range.lowerBound }
    return max(lost.range.lowerBound, won.range.lowerBound)
  }
}

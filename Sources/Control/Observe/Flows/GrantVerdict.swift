// SPDX-License-Identifier: Apache-2.0

package import Inet
package import MeshAPI

/// What the full members' `GrantStage` decides on a connection from or to a limited host.
package struct GrantVerdict: Equatable, Sendable {
  /// Where a client or server is.
  package enum Place: Equatable, Sendable {
    case limited(LimitedHostReport)
    /// A full member's weft0.
    case memberHost
    /// Any other address of the full members' overlay.
    case member
    case outside
  }

  package typealias End = (address: IPv4Address, place: Place)

  /// Begins the name of a grant where it stands for a policy rule.
  package static let rulePrefix: String = "grant of "

  package let host: LimitedHostReport
  /// Whether the client is the end on `host`.
  package let isFromHost: Bool
  package private(set) var admits: Bool = false
  package private(set) var reason: String = ""
  /// What would admit a refused connection.
  package private(set) var advice: String = ""

  package var rule: String { "\(Self.rulePrefix)\(host.nickname): \(reason)" }

  /// Returns nil unless the connection is between a limited host and another host's overlay.
  package init?(from client: End, to server: End, transport: UInt8) {
    switch (client.place, server.place) {
    case (.outside, _), (_, .outside), (server.place, _): return nil
    case (.limited(let found), _): (host, isFromHost) = (found, true)
    case (_, .limited(let found)): (host, isFromHost) = (found, false)
    default: return nil
    }
    let (own, other): (End, End) = isFromHost ? (client, server) : (server, client)
    if case .limited = other.place {
      (reason, advice) = ("limited hosts do not reach each other", "move one end to a full member")
    } else if other.place == .memberHost, isFromHost {
      reason = "the ports of other hosts are closed"
      advice = "offer the port in a granted network with `weft import`"
    } else if other.place == .memberHost, ![1, 6, 58].contains(transport) {
      reason = "other hosts get replies only to TCP and ping"
      advice = "connect from a container"
    } else {
      checkNetwork(of: other.address, for: own.address)
    }
  }

  private var command: String {
    LimitRequest.command(host: host.nickname, networks: host.networks.map(\.name))
  }

  private mutating func checkNetwork(of other: IPv4Address, for own: IPv4Address) {
    guard let network = host.networks.first(where: { $0.subnet.contains(other) }) else {
      reason = "\(other) is in no granted network"
      advice = "to add one, run `\(command) --network NAME` on a full member"
      return
    }
    if let cause: String = network.suspended {
      reason = "the network \(network.name) is suspended, because \(cause)"
      advice = "for another block, run `\(command)` on a full member"
    } else if !network.block.contains(own) {
      reason = "\(own) is outside the block \(network.block)"
      advice = "create the container again in the network \(network.name)"
    } else {
      (admits, reason) = (true, "network \(network.name)")
    }
  }
}

extension ConnectivityDiagnosis {
  package mutating func record(_ grant: GrantVerdict) {
    guard grant.admits else {
      return add(.problem, "policy", "refused by the \(grant.rule); \(grant.advice)")
    }
    add(.note, "host", grant.host.adviceOnOtherEnd)
  }
}

extension LimitedHostReport {
  /// Says what the reporting host cannot check of a granted connection.
  package var adviceOnOtherEnd: String {
    local
      ? "this limited host cannot check the policies and ports of other hosts; also run this "
        + "command on a full member"
      : "\(nickname) is a limited host, which is not asked; run this command there to check "
        + "its policies and ports"
  }

  /// Says what the host was given.
  package var scope: String {
    let entries: [String] = networks.map { "\($0.name) (from \($0.block))" }
    return "\(nickname) is a limited host, which "
      + (entries.isEmpty
        ? "only relays"
        : "sees and reaches only these networks of other hosts: \(entries.joined(separator: ", "))")
  }
}

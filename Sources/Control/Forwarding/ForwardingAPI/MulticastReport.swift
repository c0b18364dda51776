// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Why a port or a host gets every multicast group.
package enum UnfilteredReason: String, Codable, Sendable {
  case configured, promiscuous, client, router, unknown, relay, requested
  case notIsolated = "not_isolated"
  case tooManyGroups = "too_many_groups"
  case olderHost = "older_host"

  package var explanation: String {
    switch self {
    case .configured: "overlay.flooding is \"all\""
    case .notIsolated: "it is not isolated"
    case .promiscuous: "it is promiscuous, takes all multicast, or is a sandbox"
    case .client: "it is a memif client or a guest"
    case .router: "it is a multicast router"
    case .tooManyGroups: "it has too many groups"
    case .unknown: "its groups are being queried"
    case .relay: "it relays to other hosts"
    case .requested: "one of its ports gets all, or its overlay.flooding is \"all\""
    case .olderHost: "it runs Weave Net or Weft before 0.8.0"
    }
  }
}

/// The response to `GET /status/groups`. Link-local groups reach everybody, and are not listed.
package struct MulticastReport: Codable, Sendable, Equatable {
  /// A port of this host, or a neighbour.
  package struct Listener: Codable, Sendable, Equatable {
    /// The interface on this host; nil for another host.
    package var port: String?
    /// The port's first address.
    package var address: IPv4Address?
    package var peer: PeerName?
    package var nickname: String?
    /// Set in `unfiltered`.
    package var reason: UnfilteredReason?

    package init(port: String, address: IPv4Address?) {
      (self.port, self.address) = (port, address)
    }

    package init(peer: PeerName, nickname: String?) {
      (self.peer, self.nickname) = (peer, nickname)
    }

    package func title(_ names: DisplayNames = DisplayNames()) -> String {
      guard let port else { return "host \(nickname ?? peer?.description ?? "")" }
      let name: String = names.byInterface[port] ?? port
      return address.map { "\(name) (\($0))" } ?? name
    }
  }

  package struct Group: Codable, Sendable, Equatable {
    package var address: UnderlayAddress
    package var listeners: [Listener]

    package init(address: UnderlayAddress, listeners: [Listener]) {
      (self.address, self.listeners) = (address, listeners)
    }
  }

  /// Sorted by address.
  package var groups: [Group]
  /// The ports and neighbours that get every group.
  package var unfiltered: [Listener]
  /// False without an IPv6 prefix, when IPv6 groups reach everybody.
  package var filtersIPv6: Bool

  private enum CodingKeys: String, CodingKey {
    case groups, unfiltered
    case filtersIPv6 = "filters_ipv6"
  }

  package init(groups: [Group], unfiltered: [Listener], filtersIPv6: Bool) {
    (self.groups, self.unfiltered, self.filtersIPv6) = (groups, unfiltered, filtersIPv6)
  }
}

extension TextReport {
  /// `weft status groups`: one line for each listener of each group.
  package static func text(_ report: MulticastReport, names: DisplayNames) -> String {
    var table = TextTable(columns: [("GROUP", .left), ("LISTENER", .left), ("REMARK", .left)])
    for group in report.groups {
      for listener in group.listeners {
        table.append(["\(group.address)", listener.title(names), ""])
      }
    }
    for listener in report.unfiltered {
      table.append(["all", listener.title(names), listener.reason?.explanation ?? ""])
    }
    return table.text()
  }
}

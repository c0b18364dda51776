// SPDX-License-Identifier: Apache-2.0

package import Inet

extension API {
  package static let discovery = APIRequest<Void, DiscoveryReport>(
    .get, "/discovery", input: .empty, output: .json,
    summary: "Describes the cluster's [Docker socket](../how-to/reverse-proxy.md) on this host.")

  package static let enableDiscovery = APIRequest<DiscoveryRequest, DiscoveryReport>(
    .put, "/discovery", input: .json { try DiscoveryRequest.check($0.networks, atLeast: 1) },
    output: .json, summary: "Adds networks to the Docker socket, and serves it.")

  package static let disableDiscovery = APIRequest<DiscoveryRequest, DiscoveryReport>(
    .delete, "/discovery", input: .json { try DiscoveryRequest.check($0.networks, atLeast: 0) },
    output: .json,
    summary: "Removes the given networks, or all, except for those in `discovery.networks`.")

  package static let listContainers = APIRequest<ContainerListRequest, ContainerList>(
    .post, "/discovery/containers",
    input: .json {
      try DiscoveryRequest.check($0.networks.map(ContainerListRequest.selector), atLeast: 1)
    }, output: .json,
    summary: """
      Lists this host's containers on Weft networks, with their labels, unless `version` is still \
      current. The host `watcher` gets a notice of the next change.
      """, waitTime: { _ in .seconds(20) })

  package static let noteContainerChange = APIRequest<String, Bool>(
    .post, "/discovery/changes/{host}", input: .path, output: .json,
    summary: "That notice. Returns whether this host has asked the peer for its containers.")
}

/// The body of `PUT /discovery` and `DELETE /discovery`.
package struct DiscoveryRequest: StrictRequest {
  package static let countMax: Int = 128
  package static let fields: [(name: String, accepted: String)] = [
    ("networks", "up to \(countMax) names or subnets of Weft networks, like web or 10.40.0.0/24")
  ]

  package let networks: [String]

  package init(networks: [String]) { self.networks = networks }

  package static func check(_ networks: [String], atLeast: Int) throws(RequestValidationError) {
    guard atLeast...countMax ~= networks.count else {
      throw invalid("networks", networks.isEmpty ? "no network is named" : "too many networks")
    }
    for word in networks where !DockerName.isName(word) && IPv4Prefix(word) == nil {
      let shown: String = TerminalSanitiser.line(String(word.prefix(64)))
      throw invalid("networks", "'\(shown)' is not a network's name or subnet")
    }
  }
}

/// The body of `POST /discovery/containers`.
package struct ContainerListRequest: StrictRequest {
  package static let fields: [(name: String, accepted: String)] =
    DiscoveryRequest.fields + [
      ("version", "the version or cursor of an earlier response"), ("watcher", "a peer name"),
    ]

  package let networks: [String]
  package let version: String?
  package let watcher: PeerName?

  package init(networks: [String], version: String?, watcher: PeerName?) {
    (self.networks, self.version, self.watcher) = (networks, version, watcher)
  }

  /// Returns a word for `networks` that selects by the subnet alone, as a limited host may. The
  /// name only finds the namesakes for `Omissions`.
  package static func word(for name: String, at subnet: IPv4Prefix) -> String {
    "\(name)@\(subnet)"
  }

  package static func name(in word: String) -> String { String(word.prefix { $0 != "@" }) }

  static func selector(in word: String) -> String {
    word.firstIndex(of: "@").map { String(word[$0...].dropFirst()) } ?? word
  }
}

/// The response of `POST /discovery/containers`.
package struct ContainerList: Codable, Sendable {
  /// What a user may miss in the list. Has no names of containers outside the requested networks.
  package struct Omissions: Codable, Equatable, Sendable {
    /// The requested names under which the host has containers on a network of another driver.
    package let namesakes: [String]
    /// The number of other unlisted containers that have a reverse proxy's labels.
    package let labelled: Int

    package init(namesakes: [String], labelled: Int) {
      (self.namesakes, self.labelled) = (namesakes, labelled)
    }
  }

  package let version: String
  /// Nil if the request has named this version, or a cursor that is still valid.
  package let containers: [ListedContainer]?
  /// The `version` with which the next request gets only `changes`. Nil before Weft 0.6.0.
  package var cursor: String?
  /// The changes since the request's cursor, by ID; null for a container that is no longer listed.
  package var changes: [String: ListedContainer?]?
  /// Nil before Weft 0.6.0.
  package var omissions: Omissions?

  package init(version: String, containers: [ListedContainer]?) {
    (self.version, self.containers) = (version, containers)
  }
}

/// The response of `GET /discovery`.
package struct DiscoveryReport: Codable, Sendable {
  package struct Network: Codable, Sendable {
    package let name: String
    /// Whether the configuration file names the network.
    package let configured: Bool
    package let containers: Int

    package init(name: String, configured: Bool, containers: Int) {
      (self.name, self.configured, self.containers) = (name, configured, containers)
    }
  }

  package struct Host: Codable, Sendable {
    package let name: PeerName
    package let nickname: String
    /// How many of the host's containers the socket lists.
    package let containers: Int
    /// Why that list may be missing or outdated.
    package let problem: String?

    package init(_ host: PeerReference, containers: Int, problem: String?) {
      (name, nickname) = (host.name, host.nickname)
      (self.containers, self.problem) = (containers, problem)
    }
  }

  /// The socket's path; nil if it is switched off.
  package let socket: String?
  /// False while the socket answers with status 503.
  package let ready: Bool
  package let networks: [Network]
  package let hosts: [Host]
  /// The containers that this socket, or another host's, leaves out. Nil before Weft 0.6.0.
  package var notes: [String]?

  package init(socket: String?, ready: Bool, networks: [Network], hosts: [Host]) {
    (self.socket, self.ready, self.networks, self.hosts) = (socket, ready, networks, hosts)
  }
}

extension TextReport {
  package static func text(discovery report: DiscoveryReport) -> String {
    let notes: [String] = report.notes ?? []
    guard let socket = report.socket else {
      return lines(["The Docker socket is off; `weft discovery enable NETWORK` serves it."] + notes)
    }
    var networks = TextTable(titles: "NETWORK", "CONTAINERS", "NAMED BY")
    for network in report.networks {
      let origin: String = network.configured ? "discovery.networks" : "weft discovery enable"
      networks.append([network.name, "\(network.containers)", origin])
    }
    var hosts = TextTable(titles: "HOST", "CONTAINERS", "STATE")
    for host in report.hosts {
      let title: String = PeerReference(name: host.name, nickname: host.nickname).title
      hosts.append([title, "\(host.containers)", host.problem ?? "ok"])
    }
    let state: String = report.ready ? "" : " (answers 503 until the hosts have answered)"
    let unused: [String] = report.networks.filter { $0.containers == 0 && report.ready }.map {
      "No container is on \($0.name) yet; `weft networks` lists the cluster's networks."
    }
    return paragraphs(
      lines(["Docker socket: \(socket)\(state)"] + unused + notes), networks.text(), hosts.text())
  }
}

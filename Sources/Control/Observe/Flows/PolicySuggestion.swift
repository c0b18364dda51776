// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import Inet
package import Policy

/// Generates network policies that allow exactly the observed connections.
///
/// A group of containers gets a policy only if it has a member on a recording host, because only a
/// container's own host sees all its connections.
package struct PolicySuggestion {
  /// The containers that match one selector, or a single address.
  private struct Group: Hashable, Comparable {
    /// The policy name before sanitising.
    let title: String
    /// The selector's policy namespace; nil if the group is identified by address.
    let namespace: String?
    /// The selector's YAML without braces, or a CIDR.
    let selector: String
    /// The namespace of a container that is identified by address.
    var ownNamespace: String?
    /// Whether `selector` is an external DNS name.
    var isDomain: Bool = false

    /// The namespace of the group's policy.
    var place: String { namespace ?? ownNamespace ?? NetworkPolicy.defaultNamespace }

    var untitled: Group { Group(title: "", namespace: namespace, selector: selector) }

    static func < (left: Group, right: Group) -> Bool {
      (left.namespace ?? "~", left.title, left.selector)
        < (right.namespace ?? "~", right.title, right.selector)
    }
  }

  /// A nil element represents protocols without ports.
  private typealias Ports = Set<Port?>
  private struct Port: Hashable {
    let transport: String
    let number: UInt16
  }

  /// Label sets that identify a workload, in order of preference.
  private static let roles: [[String]] = [
    ["app.kubernetes.io/name"], ["app"], ["k8s-app"], ["com.docker.swarm.service.name"],
    ["com.docker.compose.project", "com.docker.compose.service"],
  ]
  /// Labels that vary between replicas or revisions of a workload.
  private static let fleeting: Set<String> = [
    "pod-template-hash", "controller-revision-hash", "pod-template-generation", "controller-uid",
    "batch.kubernetes.io/controller-uid", "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
  ]

  /// The preferred label keys for selectors.
  private let keys: [String]
  private let directions: [NetworkPolicy.Direction]
  /// The ports to allow, by the policy's subject, then direction, then peer.
  private var rules: [Group: [NetworkPolicy.Direction: [Group: Ports]]] = [:]
  /// The ports of external addresses that a rule for their name allows, by the policy's subject.
  private var allowedByName: [Group: [Group: Ports]] = [:]
  /// Groups with connections that predate the recording, so that their direction is a guess.
  private var guessed: Set<Group> = []
  package private(set) var labels = LabelSuggestion()
  /// The number of connections that the policies allow.
  package private(set) var connectionCount: UInt64 = 0
  /// The number of connections omitted because they failed.
  package private(set) var failedCount: UInt64 = 0
  /// The number of connections omitted because they came from a limited host.
  package private(set) var limitedCount: UInt64 = 0

  /// `keys` are the preferred label keys for selectors.
  package init(keys: [String] = [], directions: [NetworkPolicy.Direction]) {
    self.keys = keys
    self.directions = directions
  }

  package var isEmpty: Bool { rules.isEmpty }

  /// Adds rules that allow a flow or summary row, unless the connection failed.
  package mutating func add(_ flow: FlowReport) {
    // Count a connection only at its final record.
    let count: UInt64 = flow.connections ?? (flow.ended == false ? 0 : 1)
    // A limited host must not write its own rules. In a midstream flow it can pose as the server.
    guard flow.client.limited != true, flow.midstream != true || flow.server.limited != true else {
      return limitedCount &+= count
    }
    labels.add(flow)
    // Delivered UDP needs no reply. Unanswered TCP may be a scan, and allowing ping would open all
    // ports.
    let isAnswered: Bool =
      flow.state != .unanswered && flow.state != .rejected
      && (flow.midstream != true || flow.state != .reset)
    guard flow.verdict == .forwarded || flow.verdict == .wouldRefuse,
      isAnswered || flow.transport == "udp" && flow.refusedElsewhere != true
    else { return failedCount &+= count }
    connectionCount &+= count
    if flow.midstream == true { guessed.formUnion([flow.client, flow.server].map(group)) }
    let hasPorts: Bool = PolicyPortProtocol(rawValue: flow.transport.uppercased()) != nil
    let port: Port? = flow.serverPort.flatMap {
      hasPorts && $0 > 0 ? Port(transport: flow.transport.uppercased(), number: $0) : nil
    }
    // A rule for the resolver would also lift the restriction of names that `egress: []` has.
    // Older hosts do not mark such flows.
    let isToResolver: Bool =
      flow.toResolver == true || OverlayDNS.resolverAddresses.contains(flow.server.address)
    admit(isToResolver ? nil : flow.server, at: port, for: flow.client, .egress)
    // A container's own host may always connect to it.
    let isOwnHost: Bool = flow.client.kind == .host && flow.client.host == flow.server.host
    admit(isOwnHost ? nil : flow.client, at: port, for: flow.server, .ingress)
  }

  private mutating func admit(
    _ peer: FlowReport.Endpoint?, at port: Port?, for subject: FlowReport.Endpoint,
    _ direction: NetworkPolicy.Direction
  ) {
    guard subject.local, subject.namespace != nil else { return }
    let own: Group = group(of: subject)
    rules[own] = rules[own] ?? [:]
    guard let peer else { return }
    var other: Group = group(of: peer)
    if other.namespace == nil, let ipv6: IPv6Address = peer.ipv6 {
      other = Group(
        title: other.title, namespace: nil, selector: "\"\(ipv6)/128\"",
        ownNamespace: other.ownNamespace)
    }
    if direction == .egress, peer.kind == .other, let name = peer.name,
      DomainPattern(name)?.isWildcard == false
    {
      allowedByName[own, default: [:]][other.untitled, default: []].insert(port)
      other = Group(title: name, namespace: nil, selector: Self.quoted(name), isDomain: true)
    }
    rules[own, default: [:]][direction, default: [:]][other, default: []].insert(port)
  }

  private func group(of party: FlowReport.Endpoint) -> Group {
    let address = Group(
      title: party.title, namespace: nil, selector: "\(party.address)/32",
      ownNamespace: party.namespace)
    guard let namespace = party.namespace else { return address }
    let labels: [String: String] = party.labels ?? [:]
    var chosen: [String]? = ([keys] + Self.roles).first { role in
      !role.isEmpty && role.allSatisfy { labels[$0] != nil }
    }
    if chosen == nil, party.kind != .pod,
      let name = party.names?.first(where: LabelSelector.isExactName)
    {
      return Group(
        title: name, namespace: namespace, selector: "matchNames: [\(Self.quoted(name))]")
    }
    chosen = chosen ?? labels.keys.filter { !Self.fleeting.contains($0) }.sorted()
    guard let chosen, !chosen.isEmpty else { return address }
    let pairs: [String] = chosen.map { "\(Self.quoted($0)): \(Self.quoted(labels[$0] ?? ""))" }
    return Group(
      title: chosen.compactMap { labels[$0] }.joined(separator: "-"), namespace: namespace,
      selector: "matchLabels: {\(pairs.joined(separator: ", "))}")
  }

  // MARK: YAML

  /// The policies as YAML for `weft policy apply`.
  package var text: String {
    var taken: Set<String> = []
    let documents: [String] = rules.keys.sorted().map { subject in
      let stem: String = Self.name(for: subject.title)
      var (name, number): (String, Int) = (stem, 1)
      while !taken.insert("\(subject.place)/\(name)").inserted {
        number += 1
        name = "\(stem)-\(number)"
      }
      return lines(of: subject, called: name).joined(separator: "\n") + "\n"
    }
    return documents.joined(separator: "---\n")
  }

  private func lines(of subject: Group, called name: String) -> [String] {
    let namespace: String = subject.place
    let selector: String =
      subject.namespace == nil ? "matchSubnets: [\(subject.selector)]" : subject.selector
    var lines: [String] = [
      "apiVersion: networking.k8s.io/v1", "kind: NetworkPolicy",
      "metadata: {name: \(Self.quoted(name)), namespace: \(Self.quoted(namespace))}", "spec:",
      "  podSelector: {\(selector)}",
      "  policyTypes: [\(directions.map(\.rawValue).joined(separator: ", "))]",
    ]
    if guessed.contains(subject) {
      lines.append(
        """
          # For connections older than the recording, the lower port is assumed to be the server's.
        """)
    }
    for direction in directions {
      let peers: [Group: Ports] = peers(of: subject, direction)
      lines.append("  \(direction):" + (peers.isEmpty ? " []" : ""))
      for (peer, ports) in peers.sorted(by: { $0.key < $1.key }) {
        let key: String = direction == .ingress ? "from" : "to"
        lines.append(
          "    - \(key): [{\(Self.entry(for: peer, in: namespace))}]" + Self.remark(peer))
        lines.append("      " + Self.line(of: ports))
      }
    }
    return lines
  }

  /// Omits an address that was recorded before its name was known, and again with the name.
  private func peers(of subject: Group, _ direction: NetworkPolicy.Direction) -> [Group: Ports] {
    var peers: [Group: Ports] = rules[subject]?[direction] ?? [:]
    guard direction == .egress, let named = allowedByName[subject] else { return peers }
    for peer in peers.keys { peers[peer]?.subtract(named[peer.untitled] ?? []) }
    return peers.filter { !$1.isEmpty }
  }

  private static func entry(for peer: Group, in namespace: String) -> String {
    guard !peer.isDomain else { return "domainNames: [\(peer.selector)]" }
    guard let other = peer.namespace else { return "ipBlock: {cidr: \(peer.selector)}" }
    let pods: String = "podSelector: {\(peer.selector)}"
    guard other != namespace else { return pods }
    return "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: \(quoted(other))}}, "
      + pods
  }

  /// Returns a YAML comment that names the owner of an address.
  private static func remark(_ peer: Group) -> String {
    peer.namespace != nil || peer.selector.trimmingPrefix("\"").hasPrefix(peer.title)
      ? "" : "  # \(TerminalSanitiser.line(peer.title))"
  }

  private static func line(of ports: Ports) -> String {
    guard !ports.contains(nil) else {
      return "# All ports: only a rule without ports allows ping and other portless protocols."
    }
    let entries: [String] = ports.compactMap(\.self)
      .sorted { ($0.transport, $0.number) < ($1.transport, $1.number) }
      .map { "{protocol: \($0.transport), port: \($0.number)}" }
    return "ports: [\(entries.joined(separator: ", "))]"
  }

  /// Converts a title to a valid Kubernetes name (RFC 1123).
  private static func name(for title: String) -> String {
    let words = title.lowercased().prefix(56).split { !$0.isASCII || !$0.isLetter && !$0.isNumber }
    return words.isEmpty ? "container" : words.joined(separator: "-")
  }

  /// Returns a plain YAML scalar if that is unambiguous, otherwise a JSON string.
  private static func quoted(_ text: String) -> String {
    let words: Set<String> = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"]
    let isPlain: Bool =
      text.first?.isLetter == true && !words.contains(text.lowercased())
      && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_./".contains($0)) }
    guard !isPlain, let json = try? JSONCoding.printable(text) else { return text }
    return String(decoding: json, as: UTF8.self)
  }
}

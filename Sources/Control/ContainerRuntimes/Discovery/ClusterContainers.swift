// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import FoundationEssentials
import Inet
import Queries

/// The containers of all hosts as one socket knows them, and the schedule of its requests.
///
/// Times count from the daemon's start.
struct ClusterContainers {
  private struct Host {
    var nickname: String = ""
    var presence: DiscoveryHosts.Presence = .absent
    var containers: [String: ListedContainer] = [:]
    /// The bytes of JSON of each container, and their sum.
    var lengths: [String: Int] = [:]
    var length: Int = 0
    var omissions: ContainerList.Omissions?
    /// The cursor or version of `containers`; nil if the whole list is needed.
    var version: String?
    /// The networks of the latest request.
    var askedNetworks: [String] = []
    /// Whether the host has sent its list, or has refused to.
    var hasAnswered: Bool = false
    var failure: HostFailure?
    /// The number of failures in a row.
    var failureCount: Int = 0
    /// When to ask next; nil if the request in progress decides.
    var due: Duration? = .zero
    var isBeingAsked: Bool = false
  }

  /// The interval at which a list is verified although no notice has come.
  static let renewal: Duration = .seconds(300)
  /// How long an absent host's containers stay listed. Covers the upgrade of a relayed host.
  private static let absenceMax: Duration = .seconds(4)
  /// How long a start waits for the hosts of the last list, and for other hosts to connect.
  private static let patience: (listed: Duration, other: Duration) = (.seconds(45), .seconds(5))
  /// Leaves room for the queries of users.
  private static let requestCountMax: Int = 16
  /// The bytes of JSON of one host's list, whether it comes whole or as changes.
  private static let lengthMax: Int = 16 << 20
  private static let tooLong = HostFailure(
    .tooLarge, "the list exceeds 16 MiB, so the last one stays; remove containers or labels there")
  private var hosts: [PeerName: Host] = [:]
  private var local: PeerName?
  /// The hosts of the previous daemon's last list; nil if there was none.
  private let expected: Set<PeerName>?
  private(set) var networks: [String] = []
  /// Whether the list is complete enough to be served. Stays true.
  private(set) var isReady: Bool = false
  /// The IDs of the containers that have changed since the last `takeChanges`.
  private var changed: Set<String>
  private var hasPublished: Bool = false

  /// `inherited` has the IDs that the socket already lists, which the first changes must include.
  init(expecting expected: [PeerName]?, inherited: Set<String> = []) {
    changed = inherited
    self.expected = expected.map(Set.init)
    for name in expected ?? [] { hosts[name] = Host() }
  }

  /// The hosts that have containers in the list, sorted.
  var contributors: [PeerName] { hosts.filter { !$1.containers.isEmpty }.keys.sorted() }

  mutating func setNetworks(_ new: [String]) {
    guard new != networks else { return }
    networks = new
    for (name, host) in hosts where name != local {
      changed.formUnion(host.containers.keys)
      hosts[name]?.containers = host.containers.compactMapValues { $0.restricted(to: new) }
      hosts[name]?.version = nil
      hosts[name]?.due = .zero
    }
  }

  /// Asks a host again as soon as possible. Returns false for an unknown host.
  mutating func invalidate(_ name: PeerName) -> Bool {
    hosts[name]?.due = .zero
    return hosts[name] != nil
  }

  /// Follows the hosts' presence, and returns the requests to send now.
  mutating func advance(
    _ cluster: DiscoveryHosts, at now: Duration
  ) -> [(host: PeerName, request: ContainerListRequest)] {
    local = cluster.local
    let known = Dictionary(cluster.all.map { ($0.name, ($0.nickname, $1)) }) { $1 }
    for name in Set(hosts.keys).union(known.keys) {
      var host: Host = hosts[name] ?? Host()
      if let nickname = known[name]?.0, !nickname.isEmpty, nickname != host.nickname {
        host.nickname = nickname
        changed.formUnion(host.containers.keys)
      }
      host.presence = known[name]?.1 ?? .absent
      if host.presence != .connected { host.due = .zero }
      let outage: Duration = cluster.outages[name] ?? Self.absenceMax
      let isGone: Bool = host.presence == .absent && outage >= Self.absenceMax
      if isGone { clear(&host) }
      let isForgotten: Bool = isGone && isReady && known[name] == nil && !host.isBeingAsked
      hosts[name] = isForgotten ? nil : host
    }
    if !isReady {
      let knowsHosts: Bool = expected != nil || now >= Self.patience.other
      isReady = knowsHosts && !hosts.contains { isAwaited($0, $1, at: now) }
    }
    let due: [PeerName] = hosts.filter {
      $1.presence == .connected && !$1.isBeingAsked && $1.due.map { $0 <= now } == true
    }.keys.sorted()
    let room: Int = Self.requestCountMax - hosts.values.count(where: \.isBeingAsked)
    return due.prefix(room).map { name in
      hosts[name]?.isBeingAsked = true
      hosts[name]?.due = nil
      hosts[name]?.askedNetworks = networks
      let version: String? = hosts[name]?.version
      return (name, ContainerListRequest(networks: networks, version: version, watcher: local))
    }
  }

  private func isAwaited(_ name: PeerName, _ host: Host, at now: Duration) -> Bool {
    guard !host.hasAnswered else { return false }
    if host.presence == .connected, host.failure == nil { return true }
    if name == local || expected?.contains(name) == true { return now < Self.patience.listed }
    return host.presence != .connected && now < Self.patience.other
  }

  /// Takes the result of a request from `advance`. A host that fails keeps its last list.
  mutating func finish(
    _ name: PeerName, with result: Result<ContainerList, HostFailure>, at now: Duration
  ) {
    guard var host: Host = hosts.removeValue(forKey: name) else { return }
    var delay: Duration = Self.renewal
    switch result.flatMap({ apply($0, to: &host, isLocal: name == local) }) {
    case .success:
      (host.hasAnswered, host.failure, host.failureCount) = (true, nil, 0)
    case .failure(let failure):
      host.failure = failure == .notServed ? .tooOld : failure
      if failure.reason == .tooLarge { host.failure = Self.tooLong }
      let delayMax: Duration = host.failure == .tooOld ? Self.renewal : .seconds(60)
      delay = min(.seconds(1 << min(host.failureCount, 9)), delayMax)
      host.failureCount += 1
      guard failure.reason == .refused else { break }
      host.hasAnswered = true
      clear(&host)
    }
    (host.isBeingAsked, host.due) = (false, host.due ?? now + delay)
    hosts[name] = host
  }

  private mutating func apply(
    _ list: ContainerList, to host: inout Host, isLocal: Bool
  ) -> Result<Void, HostFailure> {
    var changes: [String: ListedContainer?] = list.changes ?? [:]
    var keptLength: Int = 0
    if let whole = list.containers {
      changes = Dictionary(whole.map { ($0.id, $0) }) { first, _ in first }
    } else if host.version == nil {
      // The list was discarded during the request, and another request is due.
      return .success(())
    } else {
      keptLength = changes.keys.reduce(host.length) { $0 - (host.lengths[$1] ?? 0) }
    }
    let lengths: [String: Int] = changes.compactMapValues { container in
      container.map { (try? JSONCoding.compact($0).count) ?? Self.lengthMax }
    }
    let length: Int = lengths.values.reduce(keptLength, +)
    guard length <= Self.lengthMax else { return .failure(Self.tooLong) }
    if list.containers != nil { clear(&host) }
    for (id, container) in changes {
      let isUsable: Bool = container?.id == id && container?.isWellFormed == true
      host.containers[id] =
        isLocal ? container : isUsable ? container?.restricted(to: networks) : nil
      host.lengths[id] = host.containers[id] == nil ? nil : lengths[id]
      keptLength += host.lengths[id] ?? 0
      changed.insert(id)
    }
    (host.length, host.omissions) = (keptLength, list.omissions)
    host.version = host.askedNetworks == networks ? list.cursor ?? list.version : nil
    return .success(())
  }

  private mutating func clear(_ host: inout Host) {
    changed.formUnion(host.containers.keys)
    (host.containers, host.version, host.omissions) = ([:], nil, nil)
    (host.lengths, host.length) = ([:], 0)
  }

  /// Returns the containers that may have changed, by ID, with nil for those that are gone. Returns
  /// nil if the list is not ready or unchanged.
  mutating func takeChanges() -> [String: HostedContainer?]? {
    guard isReady, !changed.isEmpty || !hasPublished else { return nil }
    defer { (changed, hasPublished) = ([], true) }
    let sorted: [(key: PeerName, value: Host)] = sortedHosts
    var changes: [String: HostedContainer?] = [:]
    for id in changed {
      if let host = sorted.first(where: { $0.value.containers[id] != nil }),
        let container = host.value.containers[id]
      {
        changes[id] = HostedContainer(
          container, on: reference(of: host).title, isLocal: host.key == local)
      } else {
        changes.updateValue(nil, forKey: id)
      }
    }
    return changes
  }

  private var sortedHosts: [(key: PeerName, value: Host)] {
    hosts.sorted {
      ($0.key == local ? 0 : 1, $0.value.nickname, $0.key)
        < ($1.key == local ? 0 : 1, $1.value.nickname, $1.key)
    }
  }

  private func reference(of host: (key: PeerName, value: Host)) -> PeerReference {
    PeerReference(name: host.key, nickname: host.value.nickname)
  }

  // MARK: Reports

  func count(on network: String) -> Int {
    hosts.values.flatMap(\.containers.values).count { $0.endpoints.contains { $0.isOn(network) } }
  }

  var reports: [DiscoveryReport.Host] {
    sortedHosts.map { host in
      let problem: String? =
        switch host.value.presence {
        case .absent: HostFailure.disconnected.message
        case .restarting: "weftd is restarting"
        case .connected: host.value.failure?.message ?? (host.value.hasAnswered ? nil : "asked")
        }
      let namesake: String? = namesakes(on: host.value).first.map {
        "its network \($0) is not the cluster's"
      }
      return .init(
        reference(of: host), containers: host.value.containers.count, problem: problem ?? namesake)
    }
  }

  private func namesakes(on host: Host) -> [String] {
    networks.filter { host.omissions?.namesakes.contains($0) == true }
  }

  var notes: [String] {
    sortedHosts.compactMap { host -> String? in
      guard let count: Int = host.value.omissions?.labelled, count > 0 else { return nil }
      let subject: String = count == 1 ? "1 container" : "\(count) containers"
      return """
        Not listed: \(subject) of \(reference(of: host).title) with a proxy's labels; \
        `weft discovery` on that host says why.
        """
    }
  }

  /// Names the connected hosts that refuse, fail repeatedly, or have a namesake of a network. The
  /// mesh reports absent hosts.
  var problems: [Problem] {
    var titles: [String: [String]] = [:]
    for host in sortedHosts where host.value.presence == .connected {
      for network in namesakes(on: host.value) {
        let advice: String = UnlistedContainers.advice(forNamesake: network)
        titles["the network \(network) there is not the cluster's; \(advice)", default: []]
          .append(reference(of: host).title)
      }
      guard let failure = host.value.failure,
        host.value.failureCount > 1 || failure.reason == .refused
      else { continue }
      titles[failure.message, default: []].append(reference(of: host).title)
    }
    return titles.map { message, titles in
      let more: String = titles.count > 8 ? " and \(titles.count - 8) more" : ""
      let list: String = titles.prefix(8).joined(separator: ", ") + more
      return "the Docker socket cannot list the containers of \(list): \(message)"
    }.sorted().coded(.discoveryIncomplete)
  }
}

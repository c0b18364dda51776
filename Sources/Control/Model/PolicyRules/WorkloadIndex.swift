// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Policy

/// Workloads indexed by address, namespace, label and port name. Selector results are cached, and
/// updated as workloads change.
package struct WorkloadIndex: Sendable {
  private struct Label: Hashable {
    let key: String
    let value: String
  }

  private struct SelectorQuery: Hashable {
    let peer: NetworkPolicy.Peer
    /// The policy's namespace; nil if the result does not depend on it.
    let policyNamespace: String?
  }

  private var workloads: [IPv4Address: Workload] = [:]
  /// The known labels of each namespace.
  private var labels: [String: [String: String]] = [:]
  /// The non-empty namespaces, represented as workloads so that selectors can match them.
  private var namespaces: [String: Workload] = [:]
  private var byNamespace: [String: Set<IPv4Address>] = [:]
  private var byLabel: [Label: Set<IPv4Address>] = [:]
  private var byPortName: [String: Set<IPv4Address>] = [:]
  private var cachedRanges: [SelectorQuery: AddressRanges] = [:]
  /// The size of `cachedRanges`: the number of entries plus the number of their ranges.
  private var keptCount: Int = 0
  private static let keptCountMax: Int = 1 << 20
  /// The batch size from which clearing the cache is faster than updating it.
  private static let changeCountMax: Int = 256

  /// Indexes the workloads of all hosts. Every namespace, listed or not, gets the label
  /// `kubernetes.io/metadata.name`.
  package init(_ workloads: [Workload] = [], namespaces: [String: [String: String]] = [:]) {
    labels = namespaces
    set(workloads.flatMap { one in one.addresses.map { ($0, one) } })
  }

  /// Sets the workload at each address; nil removes it.
  package mutating func set(_ holders: [(address: IPv4Address, workload: Workload?)]) {
    let changes = holders.filter { workloads[$0.address] != $0.workload }
    if changes.count >= Self.changeCountMax { forget() }
    for (address, new) in changes {
      if let old = workloads[address] {
        updateAnswers(matching: old) { $0.remove(address) }
        index(old, at: address, exists: false)
      }
      workloads[address] = new
      guard let new else { continue }
      index(new, at: address, exists: true)
      updateAnswers(matching: new) { $0.insert(address) }
    }
    if keptCount > Self.keptCountMax { forget() }
  }

  /// Sets a namespace's labels; nil removes them.
  package mutating func set(labels new: [String: String]?, of name: String) {
    labels[name] = new
    guard namespaces[name] != nil else { return }
    namespaces[name] = namespace(name)
    for question in cachedRanges.keys.filter({ $0.policyNamespace == nil }) {
      keptCount -= 1 + (cachedRanges.removeValue(forKey: question)?.count ?? 0)
    }
  }

  private func namespace(_ name: String) -> Workload {
    var own: [String: String] = labels[name] ?? [:]
    own["kubernetes.io/metadata.name"] = name
    return Workload(namespace: name, labels: own)
  }

  private mutating func index(_ workload: Workload, at address: IPv4Address, exists: Bool) {
    func record<Key: Hashable>(_ key: Key, in index: inout [Key: Set<IPv4Address>]) {
      guard !exists else {
        index[key, default: []].insert(address)
        return
      }
      index[key]?.remove(address)
      if index[key]?.isEmpty == true { index[key] = nil }
    }
    let name: String = workload.namespace
    record(name, in: &byNamespace)
    for (key, value) in workload.labels { record(Label(key: key, value: value), in: &byLabel) }
    for port in workload.ports { record(port.name, in: &byPortName) }
    namespaces[name] = byNamespace[name] == nil ? nil : namespaces[name] ?? namespace(name)
  }

  /// Edits the cached results of the selectors that match a workload.
  private mutating func updateAnswers(
    matching workload: Workload, by edit: (inout AddressRanges) -> Void
  ) {
    guard !cachedRanges.isEmpty, let place = namespaces[workload.namespace] else { return }
    let questions: [SelectorQuery] = cachedRanges.keys.filter { question in
      let (pods, places) = (question.peer.podSelector, question.peer.namespaceSelector)
      guard pods != nil || places != nil else { return false }
      return places?.chooses(place) ?? (question.policyNamespace == workload.namespace)
        && pods?.chooses(workload) != false
    }
    for question in questions {
      guard var ranges: AddressRanges = cachedRanges.removeValue(forKey: question) else { continue }
      keptCount -= ranges.count
      edit(&ranges)
      keptCount += ranges.count
      cachedRanges[question] = ranges
    }
  }

  /// Resolves the peers of a policy in namespace `policyNamespace` to addresses.
  mutating func addresses(
    of peers: [NetworkPolicy.Peer], from policyNamespace: String
  ) -> AddressRanges {
    var (all, merged): (AddressRanges, Int) = ([], 0)
    for peer in peers {
      let question = SelectorQuery(
        peer: peer, policyNamespace: peer.namespaceSelector == nil ? policyNamespace : nil)
      let answer = cachedRanges[question] ?? find(peer, from: policyNamespace)
      if peer.ipBlock == nil, cachedRanges.updateValue(answer, forKey: question) == nil {
        keptCount += 1 + answer.count
        if keptCount > Self.keptCountMax { forget() }
      }
      guard peers.count > 1 else { return answer }
      all += answer
      // Merge periodically, as many selectors may match the same workloads.
      guard all.count > 2 * merged + 1024 else { continue }
      all = .merged(all)
      merged = all.count
    }
    return .merged(all)
  }

  private mutating func forget() { (cachedRanges, keptCount) = ([:], 0) }

  /// Resolves a named port among `peers` (nil for all), returning each port number with its
  /// addresses.
  func servers(
    of name: String, _ transport: PolicyPortProtocol, among peers: AddressRanges?
  ) -> [(UInt16, AddressRanges)] {
    var found: [UInt16: AddressRanges] = [:]
    for address in byPortName[name] ?? [] where peers?.covers(address) != false {
      for port in workloads[address]?.ports ?? []
      where port.name == name && port.transport == transport {
        found[port.port, default: []].append(address...address)
      }
    }
    return found.sorted { $0.key < $1.key }.map { ($0.key, .merged($0.value)) }
  }

  private func find(_ peer: NetworkPolicy.Peer, from policyNamespace: String) -> AddressRanges {
    if let block = peer.ipBlock { return AddressRanges(block: block) }
    // An unknown peer type from a newer Kubernetes matches nothing.
    guard peer.podSelector != nil || peer.namespaceSelector != nil else { return [] }
    let places: Set<String> = Set(
      peer.namespaceSelector.map { namespaces.values.filter($0.chooses).map(\.namespace) } ?? [
        policyNamespace
      ]
    )
    var candidates: [Set<IPv4Address>] = places.compactMap { byNamespace[$0] }
    var count: Int = candidates.reduce(0) { $0 + $1.count }
    for (key, value) in peer.podSelector?.matchLabels ?? [:] {
      let bearers: Set<IPv4Address> = byLabel[Label(key: key, value: value)] ?? []
      if bearers.count < count { (candidates, count) = ([bearers], bearers.count) }
    }
    let chosen: [IPv4Address] = candidates.joined().filter { address in
      guard let one = workloads[address], places.contains(one.namespace) else { return false }
      return peer.podSelector?.chooses(one) != false
    }
    return .merged(chosen.map { $0...$0 })
  }
}

extension LabelSelector {
  /// Whether the selector matches a workload.
  package func chooses(_ workload: Workload) -> Bool {
    guard matchLabels?.allSatisfy({ workload.labels[$0.key] == $0.value }) != false,
      matchExpressions?.allSatisfy({ $0.holds(for: workload.labels[$0.key]) }) != false,
      matchNames?.contains(where: workload.isCalled) != false
    else { return false }
    let subnets = matchSubnets?.compactMap { IPv4Prefix($0) }
    return subnets?.contains { workload.addresses.contains(where: $0.contains) } != false
  }
}

extension LabelSelector.Expression {
  fileprivate func holds(for value: String?) -> Bool {
    let isListed = (values ?? []).contains { $0 == value }
    return switch self.operator {
    case "In": isListed
    case "NotIn": !isListed
    case "Exists": value != nil
    case "DoesNotExist": value == nil
    default: false
    }
  }
}

extension Workload {
  fileprivate func isCalled(_ pattern: String) -> Bool {
    let wanted = pattern.lowercased()
    return names.map { $0.lowercased() }.contains {
      wanted.hasSuffix("*") ? $0.starts(with: wanted.dropLast()) : $0 == wanted
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet

/// The parameters that the BPF fast path needs to use the conntrack table.
public struct BPFConntrackTableInfo: Equatable, Sendable {
  /// The conntrack table's hash seed.
  public internal(set) var seed: UInt64 = 0
  /// The version of the filter rules.
  public internal(set) var version: UInt64 = 0
  /// The ports that have rules.
  public internal(set) var ports: Set<PortIndex> = []
  /// The hash keys (`FilterTables.key`) of service frontends, replicas and return paths.
  public internal(set) var targets: Set<UInt64> = []

  /// The IPv6 prefix of containers; nil if IPv6 is not tracked.
  public internal(set) var prefix: ContainerIPv6Prefix?

  public init() {}
}

/// The control plane side of the filter stage: compiles rules and frontends, expires conntrack
/// entries and collects denials. It uses no memory until a filter or frontend exists.
public final class FilterController {
  /// The count of frames denied by one rule.
  public struct RuleDenials: Sendable {
    public let rule: String
    public let count: UInt64
    /// One denied connection, with the initiator as its local end.
    public let sample: ConnectionKey
    /// The full addresses of an IPv6 sample, where still known.
    public let ipv6: (client: IPv6Address?, server: IPv6Address?)?
  }

  /// The conntrack table's backing memory. Entries left there by the old daemon are kept.
  public var backing: AtomicWordsMapping.Backing = .process
  /// The fast path parameters for the most recently compiled rules.
  public private(set) var terms = BPFConntrackTableInfo()
  /// The number of conntrack entries after the last sweep.
  public var entryCount: Int { sweeper.entryCount }
  /// Warnings about conntrack quotas that were exhausted at the last sweep.
  public var quotaProblems: [String] { sweeper.problems }
  /// The warning to show if the table could not be mapped at `backing`.
  private var placeProblem: String?

  var filters: [PortIndex: PortFilter] = [:] { didSet { isPending = true } }
  var frontends: [Frontend] = [] { didSet { isPending = true } }
  /// Whether any changes await compilation.
  private(set) var isPending: Bool = false

  private let conntrackHashSeed: UInt64
  var image = FilterTableBuilder()
  /// The conntrack table's memory; nil until first needed.
  private var memory: AtomicWordsMapping?
  /// A private fallback table, which takes only address space until used.
  private var fallbackTable: AtomicWordsMapping? = try? ConntrackTable.memory()
  private var containersByPort: [PortIndex: IsolationRules.PermittedSourceAddresses] = [:]
  private var sweeper = ConntrackSweeper()
  private var aborter = ConnectionAborter()
  /// See `ConnectionAborter.services`.
  private var abortingServices: Set<IPv4Address> = [] { didSet { isPending = true } }
  /// Existing connections to insert when the rules are next compiled.
  private var running: [PortIndex: [ExistingConnection]] = [:]

  init(seed: UInt64) { conntrackHashSeed = seed }

  /// Whether there is a filter, a frontend or a return path.
  public var isActive: Bool {
    !filters.isEmpty || !frontends.isEmpty || !image.returnPaths.servers.isEmpty
      || !abortingServices.isEmpty
  }

  /// Sets the IPv6 prefix for the next commit; nil disables IPv6 tracking.
  public func setPrefix(_ prefix: ContainerIPv6Prefix?) {
    if prefix != image.prefix { (image.prefix, isPending) = (prefix, true) }
  }

  /// Sets the return paths for the next commit.
  public func setReturnPaths(_ paths: GatewayReturnPaths) {
    if paths != image.returnPaths { (image.returnPaths, isPending) = (paths, true) }
  }

  /// Replaces a port's resolved addresses at the next commit. `new` needs a key for each rule.
  public func setResolved(_ new: ResolvedAddresses, at port: PortIndex) {
    (image.resolved[port], isPending) = (new.isEmpty ? nil : new, true)
  }

  /// Allows further addresses immediately.
  public func addResolved(_ new: ResolvedAddresses, at port: PortIndex) {
    for (ports, addresses) in new { image.resolved[port]?[ports]?.formUnion(addresses) }
    image.resolvedWriter.insert(new, at: port, seed: terms.seed)
  }

  /// A warning if changes are still pending after a commit or the table cannot be shared.
  public var problem: String? {
    isPending ? "policy and service changes are not applied yet: free some memory" : placeProblem
  }

  /// Sets the container behind a port, and deletes the connections of addresses that it no longer
  /// has.
  public func setContainer(_ new: IsolationRules.PermittedSourceAddresses?, of port: PortIndex) {
    let old = containersByPort[port]
    containersByPort[port] = new
    if old?.mac != new?.mac, filters[port] != nil { isPending = true }
    guard let memory, let old else { return }
    let gone = Set(old.addresses.map(\.address)).subtracting(new?.addresses.map(\.address) ?? [])
    guard !gone.isEmpty else { return }
    let table = ConntrackTable(memory.words)
    for slot in 0..<ConntrackTable.slotCount where table.isTaken(slot) {
      guard let one = table.connection(in: slot), one.aliased == nil else { continue }
      if gone.contains(one.key.local.address) { table.remove(one) }
    }
  }

  /// Returns the servers of a port's tracked connections, each with whether any is still open.
  public func servers(of port: PortIndex) -> [UnderlayAddress: Bool] {
    typealias Mark = ConntrackEntry.Mark
    guard let memory, let own = containersByPort[port]?.addresses.map(\.address) else { return [:] }
    let table = ConntrackTable(memory.words)
    var servers: [UnderlayAddress: Bool] = [:]
    for slot in 0..<ConntrackTable.slotCount where table.isTaken(slot) {
      guard let one = table.connection(in: slot), one.has(ConntrackEntry.Flag.openedHere),
        own.contains(one.key.local.address)
      else { continue }
      let remote: IPv4Address = one.key.remote.address
      let ipv6: IPv6Address? = image.prefix.flatMap {
        one.key.isIPv6 ? table.expand(remote, $0) : nil
      }
      let server: UnderlayAddress = ipv6.map { UnderlayAddress($0) } ?? UnderlayAddress(remote)
      let isOpen: Bool = one.marks & Mark.closed != Mark.closed && one.marks & Mark.reset == 0
      servers[server] = isOpen || servers[server] == true
    }
    return servers
  }

  /// The names of the deny rules, by rule ID.
  public var ruleNames: [UInt16: String] {
    var names = Dictionary(image.numbers.map { ($0.value, $0.key) }) { $1 }
    names[FilterTableBuilder.sharedNumber] = "other rules"
    return names
  }

  /// Puts filters and frontends into the next snapshot; they stay pending if there is no memory.
  func write(to writer: inout SnapshotWriter) {
    guard isActive else {
      (terms, isPending) = (BPFConntrackTableInfo(), false)
      image.clear()
      return writer.setFilter(nil)
    }
    guard let memory = memory ?? openTable() else { return }
    let table = ConntrackTable(memory.words)
    table.version &+= 1
    var pinned: Set<IPv4Address> = []
    var usable: [Frontend] = frontends
    if usable.contains(where: { $0.ipv6?.isEmpty == false }) {
      usable = frontends.compactMap { frontend in
        frontend.shortened { address in
          let short = image.prefix.flatMap {
            table.shorten(address, $0, for: .init(openedAt: PortIndex(0)))
          }
          if let short { pinned.insert(short) }
          return short
        }
      }
    }
    sweeper.pinned.formUnion(pinned)
    let ended: [Frontend] = abortingServices.sorted()
      .filter { address in !frontends.contains { $0.address.address == address } }
      .map { Frontend(SocketAddress($0, port: 0), isUDP: false, choice: .roundRobin, replicas: []) }
    let next = image.memory(
      of: filters, at: containersByPort.mapValues(\.mac), ended.isEmpty ? usable : usable + ended,
      version: table.version)
    guard let copy = next else { return }
    (sweeper.pinned, terms.prefix) = (pinned, image.prefix)
    for (port, addresses) in image.resolved {
      image.resolvedWriter.insert(addresses, at: port, seed: table.seed)
    }
    insertExistingConnections(in: table)
    writer.setFilter((copy, memory))
    (terms.seed, terms.version, isPending) = (table.seed, table.version, image.isFallback)
    if usable.count < frontends.count { isPending = true }
    (terms.ports, terms.targets) = (Set(filters.keys), image.targets.keys)
  }

  private func openTable() -> AtomicWordsMapping? {
    do { memory = try ConntrackTable.memory(in: backing) } catch {
      // Rules need a table, so fall back to a private one. The fast path then misses and punts all
      // frames of filtered ports to the workers.
      placeProblem =
        "the conntrack table cannot be shared, so services may fail and connections will not "
        + "survive a restart: \(error); free some memory or disk space, and restart weftd"
      memory = fallbackTable
    }
    fallbackTable = nil
    guard let memory else { return nil }
    let table = ConntrackTable(memory.words)
    if table.seed == 0 { table.seed = conntrackHashSeed | 1 }
    for rule in 1...FilterTableBuilder.sharedNumber { _ = table.takeDenials(by: rule) }
    return memory
  }

  /// Returns the denials since the last call, sorted by rule name.
  public func takeDenials() -> [RuleDenials] {
    guard let memory else { return [] }
    return ruleNames.compactMap { number, name in
      let table = ConntrackTable(memory.words)
      let (count, sample) = table.takeDenials(by: number)
      guard count > 0 else { return nil }
      let ipv6 = (sample.isIPv6 ? image.prefix : nil).map {
        (table.expand(sample.local.address, $0), table.expand(sample.remote.address, $0))
      }
      return RuleDenials(rule: name, count: count, sample: sample, ipv6: ipv6)
    }.sorted { $0.rule < $1.rule }
  }

  /// Expires idle connections and evicts entries if the table is nearly full. `seconds` is the time
  /// since the last call.
  public func sweep(seconds: Int32 = 1) {
    guard let memory, isActive || entryCount > 0 else { return }
    sweeper.sweep(
      ConntrackTable(memory.words), seconds: seconds, containersByPort: containersByPort)
  }

  /// Resets the TCP connections to these replicas, beginning with the next commit.
  public func abortConnections(to lost: [LostReplica]) {
    guard let memory, aborter.abort(lost, in: ConntrackTable(memory.words)) else { return }
    abortingServices = aborter.services
  }

  /// Call once a second; see `ConnectionAborter.probes`.
  public func takeProbes(from sender: MACAddress) -> [[UInt8]] {
    guard let memory, !abortingServices.isEmpty else { return [] }
    let clients = containersByPort.values.flatMap { one in
      one.addresses.map { ($0.address, one.mac) }
    }
    defer { if abortingServices != aborter.services { abortingServices = aborter.services } }
    return aborter.probes(
      in: ConntrackTable(memory.words), from: sender, to: Dictionary(clients) { $1 },
      prefix: image.prefix)
  }

  /// Imports connections that predate a port's first filter at the next commit, so that rules see
  /// their true direction.
  public func adopt(_ connections: [ExistingConnection], at port: PortIndex) {
    running[port] = connections
  }

  private func insertExistingConnections(in table: ConntrackTable) {
    for (port, connections) in running {
      let own: Set<IPv4Address> = Set(containersByPort[port]?.addresses.map(\.address) ?? [])
      // Use the previous rule version, so that the next frame is evaluated.
      let stamp: UInt64 = FilterTables.stamp(of: port, version: table.version &- 1)
      for found in connections {
        guard let one = shortened(found, at: port, in: table), own.contains(one.key.local.address)
        else { continue }
        let holder = table.holder(of: one.key, isOpenedHere: one.isOpenedHere, at: port)
        guard table.shares.hasRoom(for: holder), table.find(one.key, .egress) == nil,
          table.find(one.key, .ingress) == nil
        else { continue }
        for new in Self.entries(of: one, stamp: stamp) {
          guard let entered = table.insert(new, for: holder) else { break }
          table.mark(entered.slot, ConntrackEntry.Mark.answered)
        }
      }
    }
    running = [:]
  }

  /// The evaluation of the next frame fills in a replica's MAC address.
  private static func entries(of one: ExistingConnection, stamp: UInt64) -> [ConntrackEntry] {
    typealias Flag = ConntrackEntry.Flag
    let flags: UInt64 = stamp | Flag.passes(.egress) | (one.isOpenedHere ? Flag.openedHere : 0)
    guard let replica: SocketAddress = one.replica else {
      return [
        ConntrackEntry(one.key, as: one.key, flags: flags | Flag.passes(.ingress), receiver: .zero)
      ]
    }
    let real = ConnectionKey(local: one.key.local, remote: replica, transport: one.key.transport)
    let forth = ConntrackEntry(
      one.key, as: real, flags: flags | Flag.openedHere | Flag.translated, receiver: .zero)
    return [forth.inverse, forth]
  }

  /// Converts an IPv6 connection to its key with 32-bit addresses. Returns nil if that is
  /// impossible.
  private func shortened(
    _ one: ExistingConnection, at port: PortIndex, in table: ConntrackTable
  ) -> ExistingConnection? {
    guard let ipv6 = one.ipv6 else { return one }
    let holder: ConntrackQuotas.ChargedAccounts = .init(openedAt: port)
    guard let prefix = image.prefix, let local = prefix.embedded(in: ipv6.local),
      table.shares.hasRoom(for: holder),
      let remote = table.shorten(ipv6.remote, prefix, for: holder)
    else { return nil }
    let key = ConnectionKey(
      local: SocketAddress(local, port: one.key.local.port),
      remote: SocketAddress(remote, port: one.key.remote.port),
      transport: IPv6ConntrackProtocol.of(one.key.transport))
    return ExistingConnection(key, isOpenedHere: one.isOpenedHere)
  }
}

extension ForwardingModel {
  /// Replaces all port filters at the next commit.
  public mutating func setFilters(_ filters: [PortIndex: PortFilter]) {
    let empty = PortFilter()
    let wanted = filters.values.contains(empty) ? filters.filter { $1 != empty } : filters
    if wanted != tracker.filters { tracker.filters = wanted }
  }

  /// Replaces all service frontends at the next commit.
  public mutating func setFrontends(_ frontends: [Frontend]) {
    if frontends != tracker.frontends { tracker.frontends = frontends }
  }

  /// Compiles pending filter and frontend changes. Also called by `commit`.
  public mutating func compileFilter() {
    guard tracker.isPending else { return }
    tracker.write(to: &writer)
    isChanged = true
  }
}

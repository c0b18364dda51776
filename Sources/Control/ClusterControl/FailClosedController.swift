// SPDX-License-Identifier: Apache-2.0

package import ControlEvents
internal import ControlTypes
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging
package import Mesh
internal import Reports
internal import Routing
internal import Store

extension PortFilter {
  /// Those in which it has rules.
  var directions: Set<FilterDirection> {
    Set((ingress.isEmpty ? [] : [FilterDirection.ingress]) + (egress.isEmpty ? [] : [.egress]))
  }
}

/// Keeps what was restricted closed while its rules cannot be known.
///
/// Each direction in which a container is restricted is noted twice: by one of its
/// `AltNameMarkers`, which the kernel keeps as long as the attachment, and by a record in the
/// store, behind the policies and labels that it follows from. A mark without its record at the
/// start means that the store is not the one that knew them. The container is held closed in that
/// direction until a policy restricts it there again: policies only add to what is admitted, so
/// some of them admit no more than all did.
///
/// While policies are in doubt every marked direction is held, and no mark of one is removed.
package final class FailClosedController: Component {
  /// Containers whose marks are removed in a second at most: some kernels wait for an RCU grace
  /// period at each.
  private static let removalsPerSecond: Int = 16
  /// Containers that the status names at most.
  private static let namedCountMax: Int = 8

  /// A container of this host.
  private struct TrackedContainer {
    /// Its hardware address, as the name of its records.
    let key: String
    /// For people.
    var address: String
    /// The host's end of its pair, once it has one.
    var hostEnd: String?
    /// Whether Docker keeps its labels.
    var isDockers: Bool = false
    /// Nil until they are read.
    var marks: AltNameMarkers?
    /// Nil until it is known.
    var containerIdentity: ContainerIdentity?
    /// The directions whose rules the store has lost.
    var lost: Set<FilterDirection> = []
    /// Those of its filter.
    var filtered: Set<FilterDirection> = []
    /// Those in which policies have restricted it while it had lost rules.
    var ruled: Set<FilterDirection> = []
    /// Whether it may have marks that are to go.
    var hasSurplus: Bool = false
    /// Why its marks are not as they should be.
    var failure: String?
  }

  /// What is known of the policies as a whole.
  private struct PolicySyncState {
    /// Whether the store lacks a change of them.
    var isUnsaved: Bool = false
    /// Whether some may hold that are not known.
    var isInDoubt: Bool = false
    /// Whether that is because the store was behind at the start.
    var isOutdated: Bool = false
  }

  private let dependencies: Dependencies
  /// Why the store cannot be read, unless the part for addresses says so.
  private let storeFailure: String?
  private var subjects: [PortIndex: TrackedContainer] = [:]
  private var ports: [MACAddress: PortIndex] = [:]
  /// What the store has, by hardware address.
  private var stored: [String: [FilterDirection]]
  /// The badges that the store had at the start; nil once all that a predecessor left is told.
  private var inherited: [String: ContainerIdentity]?
  private var policies = PolicySyncState()
  /// What `ReplicatorRequest.held` said last.
  private var lastEmitted: [PortIndex: Set<FilterDirection>] = [:]

  init(_ options: ControlPlaneOptions, saved: SavedCluster, _ dependencies: Dependencies) {
    self.dependencies = dependencies
    storeFailure = options.allocation == nil ? saved.failure : nil
    stored = saved.restrictions
    inherited = saved.containerIdentities
  }

  // MARK: Events

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .occupant(let port, let occupant): record(occupant?.identity, at: port, &outbox)
    case .attached(let report): record(report, &outbox)
    case .introduced(let port, let containerIdentity) where containerIdentity.labels != nil:
      subjects[port]?.containerIdentity = containerIdentity
      mark(port, &outbox)
    case .configured: complete(&outbox)
    case .filters(let filters):
      for (port, subject) in subjects where subject.filtered != filters[port]?.directions ?? [] {
        subjects[port]?.filtered = filters[port]?.directions ?? []
        mark(port, &outbox)
      }
      if policies.isInDoubt { emitHeld(&outbox) }
    case .second: catchUp(&outbox)
    default: break
    }
  }

  package func handle(_ request: FailClosedRequest, _ outbox: inout EventOutbox) {
    switch request {
    case .policiesUnsaved(let isUnsaved):
      policies.isUnsaved = isUnsaved
      for port in subjects.keys { mark(port, &outbox) }
    case .rulesKnown(let known):
      for (port, directions) in known where subjects[port]?.lost.isEmpty == false {
        subjects[port]?.lost.subtract(directions)
        subjects[port]?.ruled.formUnion(directions)
        mark(port, &outbox)
      }
      emitHeld(&outbox)
    case .policiesInDoubt(let isInDoubt):
      policies.isInDoubt = isInDoubt
      if !isInDoubt { policies.isOutdated = false }
      lastEmitted = held
      outbox.send(.directory(.held(lastEmitted)))
    }
  }

  private var held: [PortIndex: Set<FilterDirection>] {
    subjects.compactMapValues {
      let all = policies.isInDoubt ? $0.lost.union($0.marks?.directions ?? []) : $0.lost
      return all.isEmpty ? nil : all
    }
  }

  private func emitHeld(_ outbox: inout EventOutbox) {
    let now = held
    if now != lastEmitted { outbox.send(.directory(.held(now))) }
    lastEmitted = now
  }

  private func record(
    _ identity: IsolationRules.Identity?, at port: PortIndex, _ outbox: inout EventOutbox
  ) {
    guard let identity else {
      guard let gone = subjects.removeValue(forKey: port) else { return }
      ports = ports.filter { $0.value != port }
      store([], as: gone.key, &outbox)
      if lastEmitted[port] != nil { emitHeld(&outbox) }
      return
    }
    let address = identity.addresses.first?.address.description ?? "\(identity.mac)"
    subjects[port, default: TrackedContainer(key: "\(identity.mac)", address: address)].address =
      address
    ports[identity.mac] = port
  }

  private func record(_ report: AttachmentReport, _ outbox: inout EventOutbox) {
    guard let port = ports[report.mac], subjects[port]?.marks == nil else { return }
    subjects[port]?.hostEnd = report.hostInterface
    subjects[port]?.isDockers = report.isDockers
    readMarks(of: port)
    mark(port, &outbox)
  }

  /// Compares what a predecessor left with the store, and forgets those that ended meanwhile.
  private func complete(_ outbox: inout EventOutbox) {
    guard let containerIdentities = inherited else { return }
    inherited = nil
    if subjects.values.contains(where: {
      $0.marks.map { $0.names.contains($0.unsavedName) } == true
    }
    ) {
      (policies.isInDoubt, policies.isOutdated) = (true, true)
      outbox.send(.directory(.policiesOutdated))
    }
    for (port, subject) in subjects.sorted(by: { $0.key.number < $1.key.number }) {
      subjects[port]?.containerIdentity = containerIdentities[subject.key].flatMap {
        $0.labels == nil ? nil : $0
      }
      recall(port, isPlain: containerIdentities[subject.key] == nil, &outbox)
    }
    let present = Set(subjects.values.map(\.key))
    for key in stored.keys where !present.contains(key) { store([], as: key, &outbox) }
    emitHeld(&outbox)
    for problem in heldProblems {
      dependencies.logger.warning("policies", metadata: ["problem": "\(problem)"])
    }
  }

  /// Goes by the marks of a container where the store says nothing of it; by the store it
  /// `isPlain`.
  private func recall(_ port: PortIndex, isPlain: Bool, _ outbox: inout EventOutbox) {
    guard var subject = subjects[port] else { return }
    // Marks that cannot be read may be any.
    let unread: [FilterDirection] = subject.failure == nil ? [] : FilterDirection.allCases
    subject.lost = Set(subject.marks?.directions ?? unread).subtracting(stored[subject.key] ?? [])
    if subject.containerIdentity == nil {
      // That a store which has lost its rules has no badge of it says nothing.
      let containerIdentity: ContainerIdentity =
        subject.marks?.containerIdentity
        ?? (isPlain && subject.lost.isEmpty ? .plain : ContainerIdentity())
      subject.containerIdentity = containerIdentity.labels == nil ? nil : containerIdentity
      outbox.emit(.introduced(port, containerIdentity))
    }
    subjects[port] = subject
    mark(port, &outbox)
  }

  /// Tries again what has failed, and removes some marks that are not true any more.
  private func catchUp(_ outbox: inout EventOutbox) {
    let due = subjects.filter { $1.failure != nil || $1.hasSurplus && !policies.isInDoubt }
    for port in due.keys.sorted(by: { $0.number < $1.number }).prefix(Self.removalsPerSecond) {
      if let subject = subjects[port], subject.marks == nil {
        readMarks(of: port)
        guard subjects[port]?.failure == nil else { continue }
        if !subject.lost.isEmpty {
          recall(port, isPlain: true, &outbox)
          emitHeld(&outbox)
          continue
        }
      }
      mark(port, mayRemove: !policies.isInDoubt, &outbox)
    }
  }

  // MARK: Marks and records

  private func readMarks(of port: PortIndex) {
    guard let name = subjects[port]?.hostEnd else { return }
    do {
      let link: Link? = try dependencies.host.link(named: name)
      subjects[port]?.marks = link.map { AltNameMarkers($0.index, names: $0.otherNames) }
      subjects[port]?.failure = nil
    } catch {
      subjects[port]?.failure = error.description
    }
  }

  /// Has the marks of a container follow its filter and its labels, and its record the marks.
  ///
  /// One that has lost rules gets no record, and new marks only where a policy restricts it: that
  /// it is closed for want of its labels must not keep it so with the store that it had.
  private func mark(_ port: PortIndex, mayRemove: Bool = false, _ outbox: inout EventOutbox) {
    guard inherited == nil, var subject = subjects[port], var marks = subject.marks else { return }
    let directions: Set<FilterDirection> =
      subject.lost.isEmpty ? subject.filtered : subject.filtered.intersection(subject.ruled)
    var wanted: Set<String> = Set(directions.map(marks.name))
    if policies.isUnsaved, !wanted.isEmpty { wanted.insert(marks.unsavedName) }
    var surplus = Set(FilterDirection.allCases.map(marks.name) + [marks.unsavedName])
      .intersection(marks.names).subtracting(wanted)
    if !subject.lost.isEmpty {
      surplus.subtract(subject.lost.union(subject.filtered).map(marks.name) + [marks.unsavedName])
    }
    do throws(HostNetworkError) {
      let host: any HostNetworking = dependencies.host
      try marks.change(adding: wanted, removing: mayRemove ? surplus : [], on: host)
      if let containerIdentity = subject.containerIdentity {
        // Most containers have no labels and no policy, and need no mark.
        let isNeeded: Bool = containerIdentity != .plain || !marks.directions.isEmpty
        try marks.change(
          adding: isNeeded ? marks.names(of: containerIdentity, isSpelled: !subject.isDockers) : [],
          removing: marks.labelNames, on: host)
      }
      subject.failure = nil
    } catch {
      subject.failure = error.description
    }
    (subject.marks, subject.hasSurplus) = (marks, !surplus.isDisjoint(with: marks.names))
    subjects[port] = subject
    if subject.lost.isEmpty { store(marks.directions, as: subject.key, &outbox) }
  }

  private func store(
    _ directions: [FilterDirection], as key: String, _ outbox: inout EventOutbox
  ) {
    let value: [FilterDirection]? = directions.isEmpty ? nil : directions
    guard stored[key] != value else { return }
    stored[key] = value
    outbox.save([StoreChange(.restriction, key, value)])
  }
}

// MARK: - Reports

extension FailClosedController {
  /// What is wrong, and what to do.
  package var problems: [String] {
    let failed = subjects.values.filter { $0.failure != nil }.min { $0.key < $1.key }
    let unmarked = failed.map {
      "the container \($0.address) would be unprotected if the store were lost, because its "
        + "interface cannot be marked: \($0.failure ?? "")"
    }
    return [storeFailure.map { "state is not persisted: \($0)" }, unmarked].compactMap(\.self)
      + heldProblems
  }

  private var heldProblems: [String] {
    let lost = Self.list(subjects.values.filter { !$0.lost.isEmpty }).map {
      "containers restricted by policies stay blocked because their rules are missing from the "
        + "store: \($0); restart weftd with its previous store, reapply their policies, labels "
        + "and names, or detach and reattach them"
    }
    let marked = subjects.values.filter {
      policies.isInDoubt && $0.marks?.directions.isEmpty == false
    }
    let doubted = Self.list(marked).map {
      policies.isOutdated
        ? "containers restricted by policies stay blocked because the latest policy changes were "
          + "not stored: \($0); connect a peer that has the changes, or apply them again"
        : "containers restricted by policies stay blocked, unless another policy allows the "
          + "traffic, because a policy cannot be read or does not fit: \($0); apply it again or "
          + "remove it"
    }
    return [lost, doubted].compactMap(\.self)
  }

  /// The addresses of some, for people; nil of none.
  private static func list(_ some: [TrackedContainer]) -> String? {
    guard !some.isEmpty else { return nil }
    let named = some.map(\.address).sorted().prefix(namedCountMax).joined(separator: ", ")
    return named + (some.count > namedCountMax ? " and \(some.count - namedCountMax) more" : "")
  }
}

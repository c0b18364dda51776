// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Forwarding
internal import HostAPI
internal import HostNetwork
internal import Inet
internal import Logging
package import Mesh
package import Replication
internal import Routing
internal import Store

extension PortFilter {
  /// Shared, because each change of filters asks for the directions of every container.
  private static let directionSets: [Set<FilterDirection>] = [
    [], [.ingress], [.egress], [.ingress, .egress],
  ]

  /// The directions in which the filter has rules.
  var directions: Set<FilterDirection> {
    Self.directionSets[(ingress.isEmpty ? 0 : 1) + (egress.isEmpty ? 0 : 2)]
  }
}

/// Blocks the traffic of previously restricted containers while their policy rules are unknown.
///
/// Each restricted direction is recorded twice: in `PolicyAltNameMarkers`, which last as long as
/// the attachment, and in the store, after the policies and labels that cause it. A marker without
/// a store record at startup means that the store was lost or replaced. That direction is then
/// blocked until a policy restricts it again. This is safe because policies are additive: a subset
/// never allows more than the full set. A label lifts the block only if no policy applied as well.
///
/// While the policy set may be incomplete, every marked direction is blocked and keeps its marker.
package final class FailClosedController: Component {
  /// Limits marker removal, in containers: some kernels wait for an RCU grace period each time.
  private static let removalsPerSecond: Int = 16

  private struct TrackedContainer {
    /// The MAC address, used as the store key.
    let key: String
    /// The address shown in messages.
    var address: String
    /// The name of the host-side veth, once it exists.
    var hostEnd: String?
    /// Whether Docker manages the container's labels.
    var isDockerEndpoint: Bool = false
    /// The policy state recorded in the veth's altnames; nil until read from the kernel.
    var marks: PolicyAltNameMarkers?
    var containerIdentity: ContainerIdentity?
    /// The directions whose rules the store has lost.
    var lost: Set<FilterDirection> = []
    /// The directions that policies restricted again while rules were lost.
    var restrictedAgain: Set<FilterDirection> = []
    /// The directions that `weft.allow` or `weft.egress` restricts, and to which no policy applies.
    var labelOnly: Set<FilterDirection> = []
    /// Whether the veth has obsolete altnames that are yet to be removed.
    var hasSurplus: Bool = false
    /// The last error from reading or updating the veth's altnames.
    var failure: String?
  }

  private struct PolicySyncState {
    /// Whether a policy change has not been stored.
    var isUnsaved: Bool = false
    /// Whether this host's policies may be stale or incomplete.
    var isInDoubt: Bool = false
    /// Whether `isInDoubt` is due to a stale store at startup.
    var isOutdated: Bool = false
  }

  private let dependencies: Dependencies
  /// The store read error, unless `IPAMController` reports it.
  private let storeFailure: String?
  private var subjects: [PortIndex: TrackedContainer] = [:]
  /// The directions restricted by each container's current filter.
  private var filtered: [PortIndex: Set<FilterDirection>] = [:]
  private var ports: [MACAddress: PortIndex] = [:]
  /// The persisted restrictions, keyed by MAC address.
  private var stored: [String: [FilterDirection]]
  /// The identities loaded at startup, by MAC address; nil once all attachments are restored.
  private var inherited: [String: ContainerIdentity]?
  private var policies = PolicySyncState()
  /// The blocked directions of each port, as last sent in `ReplicatorRequest.held`.
  private var lastEmitted: [PortIndex: Set<FilterDirection>] = [:]

  package init(_ options: ControlPlaneOptions, saved: SavedCluster, _ dependencies: Dependencies) {
    self.dependencies = dependencies
    storeFailure = options.allocation == nil ? saved.failure : nil
    stored = saved.restrictions
    inherited = saved.containerIdentities
  }

  // MARK: Events

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .attachedContainer(let port, let attachedContainer):
      record(attachedContainer?.identity, at: port, &outbox)
    case .attached(let report): record(report, &outbox)
    case .identitySet(let port, let containerIdentity) where containerIdentity.labels != nil:
      subjects[port]?.containerIdentity = containerIdentity
      mark(port, &outbox)
    case .configured: complete(&outbox)
    case .filters(let filters):
      let changed: [PortIndex] = subjects.keys.filter {
        filtered[$0] ?? [] != filters[$0]?.directions ?? []
      }
      for port in changed {
        filtered[port] = filters[port]?.directions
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
        subjects[port]?.restrictedAgain.formUnion(directions)
        mark(port, &outbox)
      }
      emitHeld(&outbox)
    case .restrictedByLabelsOnly(let all):
      for (port, subject) in subjects where subject.labelOnly != all[port] ?? [] {
        subjects[port]?.labelOnly = all[port] ?? []
        mark(port, &outbox)
      }
      emitHeld(&outbox)
    case .policiesInDoubt(let isInDoubt):
      policies.isInDoubt = isInDoubt
      if !isInDoubt { policies.isOutdated = false }
      lastEmitted = held
      outbox.send(.replicator(.held(lastEmitted)))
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
    if now != lastEmitted { outbox.send(.replicator(.held(now))) }
    lastEmitted = now
  }

  private func record(
    _ identity: IsolationRules.PermittedSourceAddresses?, at port: PortIndex,
    _ outbox: inout EventOutbox
  ) {
    guard let identity else {
      guard let gone = subjects.removeValue(forKey: port) else { return }
      filtered[port] = nil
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
    subjects[port]?.isDockerEndpoint = report.isDockerEndpoint
    readMarks(of: port)
    mark(port, &outbox)
  }

  /// Reconciles restored attachments with the store and deletes the records of exited containers.
  private func complete(_ outbox: inout EventOutbox) {
    guard let containerIdentities = inherited else { return }
    inherited = nil
    if subjects.values.contains(where: {
      $0.marks.map { $0.names.contains($0.unsavedName) } == true
    }
    ) {
      (policies.isInDoubt, policies.isOutdated) = (true, true)
      outbox.send(.replicator(.policiesOutdated))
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

  /// Recovers state missing from the store from a container's markers. `isPlain` means that the
  /// store has no identity for the container.
  private func recall(_ port: PortIndex, isPlain: Bool, _ outbox: inout EventOutbox) {
    guard var subject = subjects[port] else { return }
    // If the markers are unreadable, assume that every direction was restricted.
    let unread: [FilterDirection] = subject.failure == nil ? [] : FilterDirection.allCases
    subject.lost = Set(subject.marks?.directions ?? unread).subtracting(stored[subject.key] ?? [])
    if subject.containerIdentity == nil {
      // If the store lost the rules, a missing identity does not imply an unlabelled container.
      let containerIdentity: ContainerIdentity =
        subject.marks?.containerIdentity
        ?? (isPlain && subject.lost.isEmpty ? .plain : ContainerIdentity())
      subject.containerIdentity = containerIdentity.labels == nil ? nil : containerIdentity
      outbox.emit(.identitySet(port, containerIdentity))
    }
    subjects[port] = subject
    mark(port, &outbox)
  }

  /// Retries failed marker updates and removes a batch of obsolete markers.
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

  // MARK: Markers and store records

  private func readMarks(of port: PortIndex) {
    guard let name = subjects[port]?.hostEnd else { return }
    do {
      let link: Link? = try dependencies.host.link(named: name)
      subjects[port]?.marks = link.map { PolicyAltNameMarkers($0.index, names: $0.otherNames) }
      subjects[port]?.failure = nil
    } catch {
      subjects[port]?.failure = error.description
    }
  }

  /// Syncs a container's markers with its filter and labels, and its store record with the markers.
  ///
  /// A container with lost rules gets no record, and new markers only where a policy restricts it.
  /// Otherwise a block caused by missing labels would outlast restoring the original store.
  private func mark(_ port: PortIndex, mayRemove: Bool = false, _ outbox: inout EventOutbox) {
    guard inherited == nil, var subject = subjects[port], var marks = subject.marks else { return }
    let recovered: Set<FilterDirection> = subject.lost.intersection(subject.labelOnly)
      .filter { marks.names.contains(marks.labelOnlyName(of: $0)) }
    subject.lost.subtract(recovered)
    subject.restrictedAgain.formUnion(recovered)
    let restricted: Set<FilterDirection> = filtered[port] ?? []
    let directions: Set<FilterDirection> =
      subject.lost.isEmpty ? restricted : restricted.intersection(subject.restrictedAgain)
    var wanted: Set<String> = Set(directions.map(marks.name))
    if policies.isUnsaved, !wanted.isEmpty { wanted.insert(marks.unsavedName) }
    var surplus = Set(FilterDirection.allCases.map(marks.name) + [marks.unsavedName])
      .intersection(marks.names).subtracting(wanted)
    if !subject.lost.isEmpty {
      surplus.subtract(subject.lost.union(restricted).map(marks.name) + [marks.unsavedName])
    }
    do throws(HostNetworkError) {
      let host: any HostNetworking = dependencies.host
      if subject.lost.isEmpty, !policies.isInDoubt {
        try marks.change(
          adding: Set(subject.labelOnly.map(marks.labelOnlyName)),
          removing: Set(FilterDirection.allCases.map(marks.labelOnlyName)), on: host)
      }
      try marks.change(adding: wanted, removing: mayRemove ? surplus : [], on: host)
      if let containerIdentity = subject.containerIdentity {
        // Most containers have no labels and no policy, and need no marker.
        let isNeeded: Bool = containerIdentity != .plain || !marks.directions.isEmpty
        try marks.change(
          adding: isNeeded
            ? marks.names(of: containerIdentity, isSpelled: !subject.isDockerEndpoint) : [],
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
  package var problems: [Problem] {
    let failed = subjects.values.filter { $0.failure != nil }.min { $0.key < $1.key }
    let unmarked = failed.map {
      "the container \($0.address) would be unprotected if the store were lost, because its "
        + "interface cannot be marked: \($0.failure ?? "")"
    }
    let unsaved: String? = storeFailure.map { "state is not persisted: \($0)" }
    return Problem.present([.storeFailed: unsaved, .containerUnmarked: unmarked]) + heldProblems
  }

  private var heldProblems: [Problem] {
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
    return Problem.present([.policiesLost: lost, .policiesInDoubt: doubted])
  }

  /// Formats container addresses for a message. Returns nil if there are none.
  private static func list(_ some: [TrackedContainer]) -> String? {
    some.map(\.address).sorted().abridged
  }
}

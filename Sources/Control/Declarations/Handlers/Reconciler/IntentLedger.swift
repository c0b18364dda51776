// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import HostComponents
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Logging
internal import Mesh
internal import Replication
internal import ServiceAPI
internal import Store

/// What this host has done for a declaration. It is stored before its effect, so that a declaration
/// which is deleted while weftd is down is still undone. The field names are persisted.
struct AppliedDeclaration: Codable, Equatable, Sendable {
  let content: Declaration.Content
  /// The address of a service or of the host; until that is allocated, the host's subnet.
  var address: AddressArgument?
  /// True while the declaration gives way to other hosts' files, which may be newer, or only
  /// stands in for them. A change to the declaration clears the mark.
  var yields: Bool?
}

/// What the files declare, how far that has been applied, and what the passes wait for.
final class IntentLedger {
  private static let lookupRetrySeconds: Int = 5
  /// Each lookup takes a thread. Commands are exempt, so that slow files cannot hold them up.
  private static let lookupCountMax: Int = 16
  /// How long the address of a service waits for its autoscaling group to grow from zero.
  private static let placeholderSeconds: Int = 30 * 86_400
  /// Bounds the placeholders where no daemon runs for `placeholderSeconds`.
  private static let placeholderCountMax: Int = 256

  /// Why a declaration is not in effect, or has not ended.
  struct Obstacle {
    let error: ControlPlaneError
    /// The value of `seconds` at the first attempt.
    let since: Int
  }

  /// What other hosts and components can change under a declaration.
  private struct Surroundings: Equatable {
    let services: ShardedDictionary<String, BalancedService>
    let files: ClusterFiles
    let imports: [ImportRecord]
    let hostAddresses: [IPv4Prefix]
    let networkSubnets: Set<IPv4Prefix>
  }

  unowned let host: Dispatcher
  /// In the order of their application, and without policies, which need no request.
  private(set) var declared: [Intent] = []
  /// With policies.
  private(set) var bySubject: [DeclarationSubject: Declaration] = [:]
  private(set) var applied: [DeclarationSubject: AppliedDeclaration]
  private(set) var obstacles: [DeclarationSubject: Obstacle] = [:]
  /// The intents that wait for each lookup.
  private var lookups: [String: [ObjectIdentifier: Intent]] = [:]
  /// Whether the imports of one port have their DNS names.
  var areImportsNamed: Bool = false
  /// Since when each service's record has been missing, or has matched no host's files.
  var strayServices: [String: Int] = [:]
  /// The recorded services that this daemon has seen in some host's files.
  var seenServices: Set<String> = []
  /// The value of `seconds` at which each placeholder of a service ends.
  private var placeholderEnds: [String: Int] = [:]
  /// As they were before the last pass over the files.
  private var lastSurroundings: Surroundings?
  var fileDeadline: MeshInstant?
  var requestDeadline: MeshInstant?
  /// The ticks since the start.
  var seconds: Int = 0
  /// The ticks at which the address ring was known.
  private(set) var secondsWithRing: Int = 0
  /// Whether a change may not have reached nftables or the disk.
  var hasRecentChanges: Bool = false
  /// Set once the host has left its cluster.
  var isEnded: Bool = false

  init(_ host: Dispatcher, saved: [AppliedDeclaration]) {
    self.host = host
    applied = Dictionary(saved.map { (DeclarationSubject($0.content), $0) }) { $1 }
  }

  // MARK: Declarations

  func adopt(_ declarations: [Declaration]) {
    declared = ["network", "expose", "name", "service", "export", "import"].flatMap { kind in
      declarations.filter { $0.subject.kind == kind }
    }.map { Intent(.declarable($0.content), from: .file($0)) }
    let earlier: [DeclarationSubject: Declaration.Content] = bySubject.mapValues(\.content)
    bySubject = Dictionary(declarations.map { ($0.subject, $0) }) { $1 }
    if earlier != bySubject.mapValues(\.content) { hasRecentChanges = true }
  }

  var wanted: [Declaration] { declared.compactMap(\.declaration) }

  var hasDeclarations: Bool {
    !declared.isEmpty || !applied.isEmpty || !obstacles.isEmpty || !strayServices.isEmpty
      || !host.view.files.recordedServices.isEmpty || !undeclaredImports.isEmpty
  }

  /// The imports of former files that peers have brought back, because the store had lost them.
  var undeclaredImports: [ImportRecord] {
    host.view.imports.records.filter {
      $0.isDeclared == true && $0.host == host.options.peerName
        && bySubject[DeclarationSubject(.import($0.request))] == nil
    }
  }

  /// Whether a declaration is new on this host, or is unchanged since it gave way to another.
  func yields(_ one: Declaration) -> Bool {
    applied[one.subject].map { $0.yields == true && $0.content == one.content } ?? true
  }

  /// The topics of the names whose addresses differ from those that the files had before.
  var changedNames: Set<String> {
    let known: [Declaration.Content] = applied.filter { $0.key.kind == "name" }.map(\.value.content)
    let ended: [Declaration.Content] = known.filter { bySubject[DeclarationSubject($0)] == nil }
    let added: [Declaration.Content] = wanted.filter {
      $0.subject.kind == "name" && applied[$0.subject] == nil
    }.map(\.content)
    guard !ended.isEmpty || !added.isEmpty else { return [] }
    return Set((ended + added).compactMap(\.topic)).intersection(known.compactMap(\.topic))
  }

  /// Returns the change for the store, or nil if there is none.
  func record(_ entry: AppliedDeclaration?, for subject: DeclarationSubject) -> StoreChange? {
    guard applied[subject] != entry else { return nil }
    (applied[subject], hasRecentChanges) = (entry, true)
    return StoreChange(.declaration, "\(subject)", entry)
  }

  func recordObstacles(_ errors: [DeclarationSubject: ControlPlaneError]) {
    let earlier: [DeclarationSubject: Obstacle] = exchange(&obstacles, with: [:])
    for (subject, error) in errors {
      obstacles[subject] = Obstacle(error: error, since: earlier[subject]?.since ?? seconds)
      guard !error.isWait, earlier[subject]?.error.isWait != false else { continue }
      host.dependencies.logger.warning(
        "not applied", metadata: ["declaration": "\(subject)", "problem": "\(error)"])
    }
  }

  func heldAddress(of entry: AppliedDeclaration) -> IPv4Prefix? {
    host.hostAddresses.addresses.first { entry.address?.isMet(by: $0) == true }
  }

  /// Takes all placeholders, and returns those that have neither expired nor been evicted.
  func keepPlaceholders(_ names: Set<String>, evicts: Bool) -> Set<String> {
    let ends: [String: Int] = exchange(&placeholderEnds, with: [:])
    for name in names { placeholderEnds[name] = ends[name] ?? seconds + Self.placeholderSeconds }
    let oldestFirst: [String] = placeholderEnds.filter { seconds < $1 }
      .sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map(\.key)
    return Set(oldestFirst.suffix(evicts ? Self.placeholderCountMax : names.count))
  }

  // MARK: Time

  /// Call each second. Returns whether the files need a pass.
  func tick() -> Bool {
    let wasInformed: Bool = knowsCluster
    seconds += 1
    if host.addresses?.hasRing != false { secondsWithRing += 1 }
    guard hasDeclarations else { return false }
    let isSettled: Bool =
      wasInformed && obstacles.isEmpty && strayServices.isEmpty
      && !placeholderEnds.values.contains(seconds)
    return !isSettled || lastSurroundings != surroundings
  }

  func recordSurroundings() { lastSurroundings = surroundings }

  private var surroundings: Surroundings {
    let view: ClusterView = host.view
    return Surroundings(
      services: view.services, files: view.files, imports: view.imports.records,
      hostAddresses: host.hostAddresses.addresses,
      networkSubnets: Set(host.networks?.reports.map(\.subnet) ?? []))
  }

  /// Whether the peers have had time to say what exists. Weave Net routers never do.
  var knowsCluster: Bool {
    secondsWithRing >= 5 || secondsWithRing >= 2 && host.cluster.replicator.hasAllHostRecords
  }

  /// Asks for a pass over an intent. That of the files gathers results that arrive together.
  func schedule(_ intent: Intent, after delay: Duration = .zero) {
    let time: MeshInstant = host.dependencies.clock().advanced(by: delay)
    if intent.declaration == nil {
      requestDeadline = min(requestDeadline ?? time, time)
    } else {
      let gathered: MeshInstant = time.advanced(by: .milliseconds(5))
      fileDeadline = min(fileDeadline ?? gathered, gathered)
    }
  }

  // MARK: Names of targets

  /// Throws until the host's resolver has answered.
  func address(ofTarget name: String, for intent: Intent) throws(ControlPlaneError) -> IPv4Address {
    if let address = IPv4Address(name) { return address }
    if case .success(let address) = intent.lookup?.result { return address }
    if intent.lookup?.retryAt ?? seconds <= seconds {
      if lookups[name] == nil, lookups.count < Self.lookupCountMax || intent.isCommand {
        lookups[name] = [:]
        host.run { $0.perform(.lookUpTarget(name)) }
      }
      lookups[name]?[ObjectIdentifier(intent)] = intent
    }
    if case .failure(let error) = intent.lookup?.result { throw error }
    throw .pending("the address of \(name)")
  }

  func finishLookup(of name: String, _ result: Result<IPv4Address, ControlPlaneError>) {
    for (_, intent) in lookups.removeValue(forKey: name) ?? [:] {
      intent.lookup = (result, seconds + Self.lookupRetrySeconds)
      schedule(intent)
    }
  }
}

extension AddressArgument {
  /// Unlike `means`, compares the prefix length of a fixed address too.
  func isMet(by prefix: IPv4Prefix) -> Bool {
    self == .address(prefix) || self == .subnet(prefix.subnet)
  }
}

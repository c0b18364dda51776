// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import Inet
internal import Mesh
internal import Replication
internal import ServiceAPI
internal import Store

/// What this host has done for a declaration. It is stored before its effect, so that a declaration
/// which is deleted while weftd is down is still undone. The field names are persisted.
struct AppliedDeclaration: Codable, Equatable {
  let content: Declaration.Content
  /// The address of a service or of the host; until that is allocated, the host's subnet.
  var address: AddressArgument?
  /// True while the declaration gives way to other hosts' files, which may be newer, or only
  /// stands in for them. A change to the declaration clears the mark.
  var yields: Bool?
}

/// How far the declarations of this host's files have been applied.
final class DeclarationProgress {
  /// Why a declaration is not in effect.
  struct Obstacle {
    let error: ControlPlaneError
    /// The value of `seconds` at the first attempt.
    let since: Int
  }

  /// A request to the allocator.
  struct Order {
    let number: UInt64
    let argument: AddressArgument
    let holder: String
    let since: Int
  }

  /// The lookup of an import's target.
  enum Lookup {
    case found(IPv4Address)
    case pending(earlier: ControlPlaneError?)
    case failed(ControlPlaneError, retryAt: Int)
  }

  /// What other hosts and components can change under a declaration.
  struct Surroundings: Equatable {
    let services: ShardedDictionary<String, BalancedService>
    let files: ClusterFiles
    let imports: [ImportRecord]
    let hostAddresses: [IPv4Prefix]
    let networkSubnets: Set<IPv4Prefix>
  }

  /// In the order of their application, and without policies, which need no request.
  private(set) var wanted: [Declaration] = []
  /// With policies.
  private(set) var bySubject: [DeclarationSubject: Declaration] = [:]
  private(set) var applied: [DeclarationSubject: AppliedDeclaration]
  /// The names and host addresses that have been set since the files were last read.
  var confirmed: Set<DeclarationSubject> = []
  var obstacles: [DeclarationSubject: Obstacle] = [:]
  var orders: [DeclarationSubject: Order] = [:]
  /// The results of `orders` by number, once known.
  var grants: [UInt64: Result<AddressGrant, ControlPlaneError>?] = [:]
  /// The value of `seconds` at the last order for each declaration.
  var lastOrdered: [DeclarationSubject: Int] = [:]
  var lookups: [String: Lookup] = [:]
  /// The lookups under way.
  var lookupCount: Int = 0
  /// Whether the imports of one port have their DNS names.
  var areImportsNamed: Bool = false
  /// Since when each service's record has been missing, or has matched no host's files.
  var strayServices: [String: Int] = [:]
  /// The recorded services that this daemon has seen in some host's files.
  var seenServices: Set<String> = []
  /// The value of `seconds` at which each placeholder of a service ends.
  var placeholderEnds: [String: Int] = [:]
  /// As they were before the last pass.
  var surroundings: Surroundings?
  var deadline: MeshInstant?
  /// The ticks since the start.
  var seconds: Int = 0
  /// The ticks at which the address ring was known.
  var secondsWithRing: Int = 0
  /// Whether a change may not have reached nftables or the disk.
  var hasRecentChanges: Bool = false
  /// Set once the host has left its cluster, or another daemon has taken over.
  var isEnded: Bool = false

  init(saved: [AppliedDeclaration]) {
    applied = Dictionary(saved.map { (DeclarationSubject($0.content), $0) }) { $1 }
  }

  func adopt(_ declarations: [Declaration]) {
    wanted = ["network", "expose", "name", "service", "export", "import"].flatMap { kind in
      declarations.filter { $0.subject.kind == kind }
    }
    let earlier: [DeclarationSubject: Declaration.Content] = bySubject.mapValues(\.content)
    bySubject = Dictionary(declarations.map { ($0.subject, $0) }) { $1 }
    if earlier != bySubject.mapValues(\.content) { hasRecentChanges = true }
    (confirmed, lookups, lastOrdered) = ([], [:], [:])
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

  /// Asks for a pass soon. The delay gathers results that arrive together.
  func schedule(after delay: Duration = .milliseconds(5), from now: MeshInstant) {
    let time: MeshInstant = now.advanced(by: delay)
    deadline = min(deadline ?? time, time)
  }
}

/// The changes of one pass over the declarations. They are made together, since each change costs
/// in proportion to all that exists.
struct DeclarationBatch {
  struct ServiceWrite {
    let declared: DeclaredService
    let prefix: IPv4Prefix
    /// Whether the service lacks a record or moves, so that its address needs an ARP probe.
    let needsProbe: Bool
    /// Whether this host's files have changed the service.
    let isChange: Bool
    /// See `AppliedDeclaration.yields`.
    let yields: Bool
  }

  var saves: [StoreChange] = []
  var names: [(name: String, address: IPv4Address)] = []
  var endedNames: [(name: String, address: IPv4Address)] = []
  var forwards: [String: PortForwardRequest?] = [:]
  var services: [ServiceWrite] = []
  /// `DeclarationProgress.changedNames` before the pass.
  var changedNames: Set<String> = []
  /// The names and imports that apply only while the hosts that declare them otherwise are away.
  var standIns: Set<DeclarationSubject> = []
  var errors: [DeclarationSubject: ControlPlaneError] = [:]
  /// The declarations that still wait for their orders.
  var ordering: Set<DeclarationSubject> = []
  var strayServices: [String: Int] = [:]
  var claimedNetworks: [String: IPv4Prefix] = [:]
  var proposalCount: Int = 0
  var hasAskedForHostAddress: Bool = false
}

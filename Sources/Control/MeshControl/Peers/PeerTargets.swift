// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Logging
internal import Mesh
internal import Reports

/// Whom the mesh is to be connected with, as typed, and what the names among them mean.
///
/// A host may have another address one day, so a name is looked up again before each dial.
struct PeerTargets {
  /// How long to wait before a name that never had an address is looked up again.
  private static let lookUpPause = Duration.seconds(5)
  /// How long a dial waits for the resolver; then its last answer counts.
  private static let dialTimeout = Duration.seconds(3)

  private let logger: Logger
  /// The port of peers that are named without one.
  private let defaultPort: UInt16
  private var names = PeerHostnameCache()
  /// Names that were without an address so far, as far as it was logged.
  private var withoutAddress: Set<String> = []
  /// When names are to be looked up again.
  private var lookUpsAt: [String: MeshInstant] = [:]
  /// Dials that wait for the resolver, with the end of their patience.
  private var dials: [(dial: PeerHostnameCache.PendingDial, end: MeshInstant)] = []
  /// All of them, as typed.
  private(set) var texts: [String] = []

  init(defaultPort: UInt16, _ logger: Logger) {
    self.defaultPort = defaultPort
    self.logger = logger
  }

  /// What follows from a change of targets, or from an answer of the resolver.
  struct Outcome {
    /// What the machine is to hear.
    var inputs: [MeshInput] = []
    /// What is to be dialled now.
    var dials: [PeerHostnameCache.PendingDial] = []
  }

  /// When `advance(to:)` has something to do.
  var deadline: MeshInstant? {
    (Array(lookUpsAt.values) + dials.map(\.end)).min()
  }

  /// The names to be looked up now.
  mutating func lookUps() -> [String] { names.next() }

  /// The mesh is to be connected with these, as well as with those before or instead of them.
  mutating func aim(at targets: [String], isReplacing: Bool) -> MeshInput {
    let before = texts
    texts = isReplacing ? targets : texts + targets.filter { !before.contains($0) }
    for name in before where !texts.contains(name) { forget(name) }
    for name in targets where PeerTarget(name).flatMap({ UnderlayAddress($0.host) }) == nil {
      names.want(name)
    }
    // Those that are names have no address yet, but count as targets at once.
    return .connect(targets.map { target($0, addresses: nil) }, isReplacing: isReplacing)
  }

  /// The mesh is to dial these no more.
  mutating func drop(_ targets: [String]) -> MeshInput {
    texts.removeAll { targets.contains($0) }
    for name in targets { forget(name) }
    return .forget(targets.map { target($0, addresses: nil) })
  }

  private mutating func forget(_ name: String) {
    names.forget(name)
    lookUpsAt[name] = nil
  }

  /// Whether a dial has to wait: if a name led to its address, that is looked up first.
  mutating func hold(_ dial: PeerHostnameCache.PendingDial, at now: MeshInstant) -> Bool {
    guard names.hold(dial, now: now) else { return false }
    dials.append((dial, now.advanced(by: Self.dialTimeout)))
    return true
  }

  /// Looks names up again that are due; gives dials that have waited for too long.
  mutating func advance(to now: MeshInstant) -> [PeerHostnameCache.PendingDial] {
    for (name, time) in lookUpsAt where time <= now {
      lookUpsAt[name] = nil
      names.want(name)
    }
    let over = dials.filter { $0.end <= now }
    dials.removeAll { $0.end <= now }
    return over.map(\.dial).filter { names.release($0) }
  }

  /// The resolver has answered, with no address if it knows none.
  mutating func answered(
    _ name: String, _ addresses: [UnderlayAddress], at now: MeshInstant
  ) -> Outcome {
    let found = target(name, addresses: addresses)
    let answer = names.answered(name, found.addresses, now: now)
    var outcome = Outcome()
    if texts.contains(name) {
      let target = MeshTarget(text: name, addresses: answer.addresses, hasPort: found.hasPort)
      outcome.inputs = track(target, answer, at: now)
    } else {
      // Meanwhile it was forgotten.
      forget(name)
    }
    dials.removeAll { answer.dials.contains($0.dial) }
    for dial in answer.dials {
      if answer.addresses.contains(dial.remote) {
        outcome.dials.append(dial)
      } else {
        outcome.inputs.append(.dialFailed(dial.link, reason: "the address of \(name) changed"))
      }
    }
    return outcome
  }

  private mutating func track(
    _ target: MeshTarget, _ answer: PeerHostnameCache.LookupResult, at now: MeshInstant
  ) -> [MeshInput] {
    let name: Logger.Metadata = ["name": "\(target.text)"]
    guard !target.addresses.isEmpty else {
      if withoutAddress.insert(target.text).inserted {
        logger.warning(
          "cannot resolve peer's name; retrying", metadata: name)
      }
      lookUpsAt[target.text] = now.advanced(by: Self.lookUpPause)
      return []
    }
    if answer.isNew {
      let addresses = target.addresses.map(\.address.description).joined(separator: " ")
      logger.info("peer's name", metadata: name.merging(["addresses": "\(addresses)"]) { $1 })
    }
    if answer.isRetryWanted { return [.connect([target], isReplacing: false)] }
    return answer.isNew ? [.redirect(target)] : []
  }

  private func target(_ text: String, addresses: [UnderlayAddress]?) -> MeshTarget {
    let parsed = PeerTarget(text)
    let found = addresses ?? parsed.flatMap { UnderlayAddress($0.host) }.map { [$0] } ?? []
    return MeshTarget(
      text: text,
      addresses: found.map { UnderlaySocketAddress($0, port: parsed?.port ?? defaultPort) },
      hasPort: parsed?.port != nil)
  }
}

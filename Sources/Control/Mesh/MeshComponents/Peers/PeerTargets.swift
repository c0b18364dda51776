// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Logging
internal import Mesh
internal import MeshAPI

/// The peers to dial, and the resolution of their hostnames.
///
/// Addresses can change, so a hostname is resolved again before each dial.
struct PeerTargets {
  /// The retry interval for a name that has never resolved.
  private static let lookUpPause = Duration.seconds(5)
  /// How long a dial waits for the resolver before using the cached address.
  private static let dialTimeout = Duration.seconds(3)

  private let logger: Logger
  /// The port for targets that specify none.
  private let defaultPort: UInt16
  private var names = PeerHostnameCache()
  /// Names whose resolution failure has been logged.
  private var withoutAddress: Set<String> = []
  /// The retry time of each unresolved name.
  private var lookUpsAt: [String: MeshInstant] = [:]
  /// The dials waiting for the resolver, with their deadlines.
  private var dials: [(dial: PeerHostnameCache.PendingDial, end: MeshInstant)] = []
  /// The peers to dial, each `host` or `host:port` as the user wrote it.
  private(set) var texts: [String] = []

  init(defaultPort: UInt16, _ logger: Logger) {
    self.defaultPort = defaultPort
    self.logger = logger
  }

  struct Outcome {
    var inputs: [MeshInput] = []
    var dials: [PeerHostnameCache.PendingDial] = []
  }

  /// When to call `advance(to:)` next.
  var deadline: MeshInstant? {
    (Array(lookUpsAt.values) + dials.map(\.end)).min()
  }

  /// Dequeues the names to resolve now.
  mutating func lookUps() -> [String] { names.next() }

  /// Adds to or replaces the targets, and returns the input for the state machine.
  mutating func aim(at targets: [String], isReplacing: Bool) -> MeshInput {
    let before = texts
    texts = isReplacing ? targets : texts + targets.filter { !before.contains($0) }
    for name in before where !texts.contains(name) { forget(name) }
    for name in targets where PeerTarget(name).flatMap({ UnderlayAddress($0.host) }) == nil {
      names.want(name)
    }
    // Hostnames count as targets even before they are resolved.
    return .connect(targets.map { target($0, addresses: nil) }, isReplacing: isReplacing)
  }

  /// Removes targets and returns the input for the state machine.
  mutating func drop(_ targets: [String]) -> MeshInput {
    texts.removeAll { targets.contains($0) }
    for name in targets { forget(name) }
    return .forget(targets.map { target($0, addresses: nil) })
  }

  private mutating func forget(_ name: String) {
    names.forget(name)
    lookUpsAt[name] = nil
  }

  /// Returns true if the dial must wait for its hostname to be resolved again.
  mutating func hold(_ dial: PeerHostnameCache.PendingDial, at now: MeshInstant) -> Bool {
    guard names.hold(dial, now: now) else { return false }
    dials.append((dial, now.advanced(by: Self.dialTimeout)))
    return true
  }

  /// Queues due lookups and returns the dials whose wait has timed out.
  mutating func advance(to now: MeshInstant) -> [PeerHostnameCache.PendingDial] {
    for (name, time) in lookUpsAt where time <= now {
      lookUpsAt[name] = nil
      names.want(name)
    }
    let over = dials.filter { $0.end <= now }
    dials.removeAll { $0.end <= now }
    return over.map(\.dial).filter { names.release($0) }
  }

  /// Handles a lookup result. `addresses` is empty on failure.
  mutating func answered(
    _ name: String, _ addresses: [UnderlayAddress], at now: MeshInstant
  ) -> Outcome {
    let found = target(name, addresses: addresses)
    let answer = names.answered(name, found.addresses, now: now)
    var outcome = Outcome()
    if texts.contains(name) {
      let target = ConfiguredDialTarget(
        text: name, addresses: answer.addresses, hasPort: found.hasPort)
      outcome.inputs = track(target, answer, at: now)
    } else {
      // The target was removed during the lookup.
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
    _ target: ConfiguredDialTarget, _ answer: PeerHostnameCache.LookupResult, at now: MeshInstant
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

  private func target(_ text: String, addresses: [UnderlayAddress]?) -> ConfiguredDialTarget {
    let parsed = PeerTarget(text)
    let found = addresses ?? parsed.flatMap { UnderlayAddress($0.host) }.map { [$0] } ?? []
    return ConfiguredDialTarget(
      text: text,
      addresses: found.map { UnderlaySocketAddress($0, port: parsed?.port ?? defaultPort) },
      hasPort: parsed?.port != nil)
  }
}

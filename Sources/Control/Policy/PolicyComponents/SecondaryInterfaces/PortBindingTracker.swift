// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostComponents
internal import HostNetwork

/// What is known of the ports that Docker publishes for the container at each overlay port.
struct PortBindingTracker {
  enum State: Equatable {
    /// Unreported for `seconds`. With `isInherited`, the previous daemon's rules still apply.
    case awaited(seconds: Int, isInherited: Bool)
    case known([RuntimePortBinding])
  }

  /// How long Docker has to report a container's published ports.
  private static let secondsMax: Int = 10

  private var states: [PortIndex: State] = [:]

  func states(of namespace: AttachedNamespace) -> [State] {
    namespace.ports.compactMap { states[$0] }
  }

  func changedPorts(since old: PortBindingTracker) -> [PortIndex] {
    states.keys(differingFrom: old.states)
  }

  /// Returns whether the bindings have changed.
  mutating func set(_ new: [RuntimePortBinding], at port: PortIndex) -> Bool {
    states.updateValue(.known(new), forKey: port) != .known(new)
  }

  /// Forgets detached containers, and begins to wait for the bindings of new ones.
  mutating func update(
    _ attachments: AttachmentTable, rebuilt: [AttachedNamespace], isInherited: Bool
  ) {
    let detached: [PortIndex] = states.keys.filter { attachments.byPort.index(forKey: $0) == nil }
    for port in detached { states[port] = nil }
    for namespace in rebuilt where namespace.isOfDocker {
      guard namespace.ports.allSatisfy({ states[$0] == nil }) else { continue }
      for port in namespace.ports where attachments[port]?.report.isDockerEndpoint == true {
        states[port] = .awaited(seconds: 0, isInherited: isInherited)
      }
    }
  }

  /// Call once per second. Returns whether a wait has ended.
  mutating func age() -> Bool {
    var hasExpired: Bool = false
    for case (let port, .awaited(let seconds, let isInherited)) in states {
      states[port] = .awaited(seconds: seconds + 1, isInherited: isInherited)
      if seconds == Self.secondsMax { hasExpired = set([], at: port) }
    }
    return hasExpired
  }
}

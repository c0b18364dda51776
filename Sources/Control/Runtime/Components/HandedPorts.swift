// SPDX-License-Identifier: Apache-2.0

package import Forwarding
internal import Glibc
package import HostNetwork
internal import Synchronization

/// The descriptors that outlast a daemon in a handover. The holder must close them.
package struct HandedPorts: Sendable {
  /// The key of a memif underlay. No interface can have this name.
  package static let underlayName: String = "/underlay"

  /// By the name of the attachment's interface on the host.
  package var memif: [String: ReleasedMemifPort] = [:]
  /// The host's interface to a memif or DPDK underlay.
  package var tap: Tap.Released?

  package init() {}

  package func close() {
    for descriptor in memif.values.flatMap(\.descriptors) { Glibc.close(descriptor) }
    if let tap { Glibc.close(tap.descriptor) }
  }
}

/// The ports that a starting daemon receives from the previous one.
///
/// They are fetched when the first is needed, because the old daemon serves them until then.
package final class InheritedPorts: Sendable {
  private struct State {
    var fetch: (@Sendable () -> HandedPorts)?
    var ports = HandedPorts()
  }

  /// The indices that the memif ports had, by the keys of `HandedPorts.memif`.
  package let indices: [String: PortIndex]
  private let state: Mutex<State>

  package init(indices: [String: PortIndex] = [:], fetch: (@Sendable () -> HandedPorts)? = nil) {
    self.indices = indices
    state = Mutex(State(fetch: fetch))
  }

  /// Closes what no port has claimed, which disconnects those clients. A client can make this
  /// block.
  package func closeUnclaimed() {
    let unclaimed: HandedPorts = state.withLock { state in
      defer { state = State() }
      return state.ports
    }
    unclaimed.close()
  }

  /// Fetches the ports now, from a daemon that has stopped serving them.
  package func prefetch() { withPorts { _ in } }

  /// The descriptors stay open until `finishMemif` or `closeUnclaimed`.
  package func memif(named name: String) -> ReleasedMemifPort? { withPorts { $0.memif[name] } }

  /// Closes the descriptors of a port that has been opened.
  package func finishMemif(named name: String) {
    let port: ReleasedMemifPort? = withPorts { $0.memif.removeValue(forKey: name) }
    for descriptor in port?.descriptors ?? [] { close(descriptor) }
  }

  /// The caller must close the descriptor.
  package func takeTap() -> Tap.Released? { withPorts { $0.tap.take() } }

  private func withPorts<Value: Sendable>(_ body: (inout HandedPorts) -> Value) -> Value {
    state.withLock { state in
      if let fetch = state.fetch.take() { state.ports = fetch() }
      return body(&state.ports)
    }
  }
}

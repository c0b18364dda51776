// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet

/// The old daemon during a handover. It keeps forwarding and serving DNS until relieved.
///
/// The methods block until the daemon responds or exits.
package protocol DrainingDaemon: Sendable {
  /// The peer at each location. The old BPF maps name only peers that have a fast path tunnel.
  var peers: [Location: PeerName] { get }
  /// Whether the old daemon has encrypted links to pass on.
  var offersLinks: Bool { get }
  /// Makes the old daemon forward its last frames and give up its keys. Call only if `offersLinks`,
  /// and once this daemon's BPF programs receive all frames.
  func takeLinks() -> HandedLinks
  /// Makes the old daemon close its mesh sessions.
  func endSessions()
  /// Makes the old daemon stop serving DNS and returns its sockets, if it had any.
  func takeNameSockets() -> DNSSockets?
}

/// The DNS server's UDP socket descriptors, passed during a handover. The receiver must close them.
package struct DNSSockets: Sendable {
  /// The descriptors of the sockets in the host's network namespace.
  package var ofHost: [Int32] = []
  /// The descriptors of the sockets in the resolver interface's network namespace.
  package var ofResolver: [Int32] = []
  /// The descriptor of the resolver's network namespace, if any.
  package var namespace: Int32?
  /// The containers to which the resolver's namespace has routes.
  package var clients: Set<IPv4Address> = []

  package init() {}
}

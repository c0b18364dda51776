// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet

/// A predecessor that decides nothing any more, but serves frames and names until it is relieved.
///
/// Both calls wait for its answer, and return without one if it has ended.
package protocol DrainingDaemon: Sendable {
  /// Who is behind the locations in its kernel's table, which names only those it has a path to.
  var peers: [Location: PeerName] { get }
  /// Has it close its sessions with peers.
  func endSessions()
  /// Has it take no more queries for names; nil if it took none.
  func takeNameSockets() -> DNSSockets?
}

/// The descriptors of UDP sockets at which queries for names arrive, which their receiver closes.
package struct DNSSockets: Sendable {
  /// Those in the host's network namespace.
  package var ofHost: [Int32] = []
  /// Those in that of the resolver's interface.
  package var ofResolver: [Int32] = []
  /// That namespace; nil if there is none.
  package var namespace: Int32?
  /// The containers that it has routes to.
  package var clients: Set<IPv4Address> = []

  package init() {}
}

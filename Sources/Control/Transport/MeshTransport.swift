// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Mesh

/// Moves the bytes of the mesh's sessions; datagrams are the data plane's.
///
/// What happens is told, in the order of each session, to the closure that it was made with.
package protocol MeshTransport: Sendable {
  /// Connects; the answer is `MeshInput.dialed` or `.dialFailed`.
  func dial(_ session: SessionIdentifier, _ remote: UnderlaySocketAddress)
  /// Sends bytes in order; when a lot waits, `MeshInput.congested` says so, and when too much does,
  /// the session is closed.
  func send(_ bytes: [UInt8], on session: SessionIdentifier)
  /// Says that bytes of `MeshInput.received` were dealt with, so that more may be read.
  func consumed(_ count: Int, on session: SessionIdentifier)
  /// Closes at once.
  func close(_ session: SessionIdentifier)
  /// Closes everything.
  func stop()
  /// Frees the port, and waits for that; sessions go on.
  func stopListening()
}

extension MeshTransport {
  package func stopListening() {}
}

// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Mesh

/// The TCP transport of mesh sessions; the data plane handles UDP. Events are delivered to a
/// callback, in order for each session.
package protocol MeshTransport: Sendable {
  /// Connects and reports `MeshInput.dialed` or `.dialFailed`.
  func dial(_ session: SessionIdentifier, _ remote: UnderlaySocketAddress)
  /// Like `dial`, but with full-size segments for throughput.
  func dialFrameStream(_ session: SessionIdentifier, _ remote: UnderlaySocketAddress)
  /// Queues bytes. A long queue reports `MeshInput.congested`, and an overflow closes the session.
  func send(_ bytes: [UInt8], on session: SessionIdentifier)
  /// Acknowledges bytes of `MeshInput.received`, allowing more to be read.
  func consumed(_ count: Int, on session: SessionIdentifier)
  /// Closes a session immediately, discarding unsent data.
  func close(_ session: SessionIdentifier)
  /// Closes the listener and all sessions.
  func stop()
  /// Closes the listener synchronously, leaving sessions open.
  func stopListening()
  /// Replaces the overall accept rate, which slows down password guessing but lets a flood lock all
  /// hosts out, with limits by source. The caller must then answer every `MeshInput.accepted` with
  /// `send` or `close`.
  func setLimitsBySource(_ isEnabled: Bool)
  /// Clears the record of unfinished handshakes from a session's source.
  func handshakeSucceeded(on session: SessionIdentifier)
  /// Nil if the transport has no frame streams.
  var frameStreamCounts: MeshReport.FrameStreamCounts? { get }
  /// Performs `MeshEffect.bridge`.
  func bridge(_ session: SessionIdentifier, after hello: [UInt8], hasLanes: Bool)
}

extension MeshTransport {
  package var frameStreamCounts: MeshReport.FrameStreamCounts? { nil }

  package func dialFrameStream(_ session: SessionIdentifier, _ remote: UnderlaySocketAddress) {
    dial(session, remote)
  }

  package func bridge(_ session: SessionIdentifier, after hello: [UInt8], hasLanes: Bool) {}

  package func stopListening() {}

  package func setLimitsBySource(_ isEnabled: Bool) {}

  package func handshakeSucceeded(on session: SessionIdentifier) {}
}

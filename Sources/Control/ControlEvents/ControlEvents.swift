// SPDX-License-Identifier: Apache-2.0

package import Mesh

// How the parts of the control plane communicate. A `Component` receives each `Event`, and puts a
// `Message` into an `EventOutbox` to broadcast an event, send a request to one part, or start an
// `Effect`. `Dependencies` holds the dependencies that all parts share.

/// A part of the control plane: an object with private state and one purpose.
///
/// It calls no other part, and none reads its state. What others need to know goes into the
/// outbox; what it knows of them it has heard. `Dispatcher` has the list of all parts, and the
/// order in which they hear each event.
package protocol Component: AnyObject {
  /// Hears an event; does and tells what follows from it.
  func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox)
  /// When it wants to hear `Event.due`; nil: not by itself.
  var deadline: MeshInstant? { get }
  /// The channels of gossip that it owns.
  static var channels: [GossipChannel] { get }
}

extension Component {
  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {}
  package var deadline: MeshInstant? { nil }
  package static var channels: [GossipChannel] { [] }
}

extension MeshInstant {
  /// The time since the clock's zero, as the modules count it that know nothing of the mesh.
  package var time: Duration { .nanoseconds(Int64(clamping: nanoseconds)) }

  /// Whole seconds of the clock; never 0, which the tables take for unknown.
  package var seconds: UInt64 { max(1, nanoseconds / 1_000_000_000) }
}

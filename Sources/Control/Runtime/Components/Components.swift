// SPDX-License-Identifier: Apache-2.0

package import Mesh

// What the components of all features share. A `Component` receives each `Event`, and puts a
// `Message` into an `EventOutbox` to broadcast an event, send a request to one component, or start
// an `Effect`. `Dependencies` holds the injected services, among them the data plane
// (`ForwardingEngine`, `FastPathTable`). `ControlPlaneOptions` has the settings, and
// `ControlPlaneError` the failures. The requests to a feature's components are in its Messages/.

/// A control plane component with private state and a single responsibility.
///
/// Components communicate only through the outbox; they never call each other or read each other's
/// state. `Dispatcher` owns them and defines the event delivery order.
package protocol Component: AnyObject {
  func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox)
  /// When the component next needs `Event.due`, if at all.
  var deadline: MeshInstant? { get }
  /// The gossip channels whose state the component keeps.
  static var channels: [GossipChannel] { get }
}

extension Component {
  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {}
  package var deadline: MeshInstant? { nil }
  package static var channels: [GossipChannel] { [] }
}

extension MeshInstant {
  /// The time since the clock's epoch, for modules that do not import `Mesh`.
  package var time: Duration { .nanoseconds(Int64(clamping: nanoseconds)) }

  /// Whole seconds since the clock's epoch. Never 0, which the tables treat as unknown.
  package var seconds: UInt64 { max(1, nanoseconds / 1_000_000_000) }
}

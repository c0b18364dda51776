// SPDX-License-Identifier: Apache-2.0

package import Store

/// The queue of messages that components have sent and the dispatcher has yet to deliver.
package struct EventOutbox {
  private var messages: [Message] = []
  /// The messages held back until `messages` is empty.
  private var last: [Message] = []
  /// The messages held back until the next forwarding snapshot is published.
  private var afterPublishing: [Message] = []

  package init() {}

  package mutating func send(_ message: Message) { messages.append(message) }

  /// Delivers a message after all others and their consequences, but before the next snapshot. Use
  /// it for a recalculation that several of those messages would otherwise repeat.
  package mutating func sendLast(_ message: Message) { last.append(message) }

  /// Holds a message back until the snapshot with all earlier changes is published.
  package mutating func sendOncePublished(_ message: Message) { afterPublishing.append(message) }

  /// Broadcasts an event to all components.
  package mutating func emit(_ event: Event) { send(.event(event)) }

  package mutating func perform(_ effect: Effect) { send(.effect(effect)) }

  /// Writes changes to the store. The sender is not notified of the result.
  package mutating func save(_ changes: [StoreChange]) { perform(.save(changes, isAwaited: false)) }

  /// Returns nil when the queue is empty and a snapshot is due.
  package mutating func next() -> Message? {
    guard messages.isEmpty else { return messages.removeFirst() }
    return last.isEmpty ? nil : last.removeFirst()
  }

  /// Queues the messages that waited for the snapshot. Returns false if there are none.
  package mutating func published() -> Bool {
    swap(&messages, &afterPublishing)
    return !messages.isEmpty
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import CFanotify
internal import Dispatch
internal import Posix

/// Suspends other processes that open a file in certain directories. Deinit resumes them all.
///
/// Proof of safety: the kernel reads a path only during the call. The source's handler and each
/// `resume` closure retain the group, so its descriptor outlives their calls.
package final class FileOpenGate {
  private final class Group: Sendable {
    let descriptor: FileDescriptor

    init(owning number: Int32) { descriptor = FileDescriptor(owning: number) }
  }

  /// The fanotify group.
  private let group: Group
  private let source: any DispatchSourceRead

  /// `opened` must not block, and must have `resume` called exactly once. Further opens wait in
  /// the kernel until then, if there are many.
  package init(
    opened: @escaping @Sendable (_ resume: @escaping @Sendable () -> Void) -> Void
  ) throws(HostNetworkError) {
    let group = Group(owning: try shimCall("fanotify_init", subject: "a group", cfanotify_create))
    let queue = DispatchQueue(label: "weft.fanotify")
    self.group = group
    source = DispatchSource.makeReadSource(fileDescriptor: group.descriptor.rawValue, queue: queue)
    // Each suspended open occupies a descriptor.
    let slots = DispatchSemaphore(value: 64)
    source.setEventHandler {
      let event: Int32 = cfanotify_next(group.descriptor.rawValue)
      guard event >= 0 else { return }
      slots.wait()
      opened {
        cfanotify_allow(group.descriptor.rawValue, event)
        slots.signal()
      }
    }
    source.setCancelHandler { withExtendedLifetime(group) {} }
    source.activate()
  }

  deinit { source.cancel() }

  package func watch(_ directory: String) throws(HostNetworkError) {
    try shimCall("fanotify_mark", subject: directory) {
      unsafe cfanotify_watch(group.descriptor.rawValue, directory)
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Posix

/// An open network namespace.
///
/// The descriptor keeps the namespace and its interfaces alive after the container exits, so a
/// container's namespace should be held only for one operation.
package struct NetworkNamespace: ~Copyable, Sendable {
  private let descriptor: FileDescriptor
  package let path: String
  /// Identifies the namespace. The inode is the number that `lsns` shows.
  package let identity: FileIdentity

  /// Opens the namespace at a path such as `/run/netns/NAME` or `/proc/PID/ns/net`.
  ///
  /// The file type is first checked with `O_PATH`, because the path may come from a user, and
  /// opening a device or FIFO can have side effects.
  package init(path: String) throws(HostNetworkError) {
    let descriptor = try Self.open(path)
    let identity: FileIdentity
    do { identity = try descriptor.status().identity } catch {
      throw .system("fstat", error, subject: path)
    }
    self.descriptor = descriptor
    self.path = path
    self.identity = identity
  }

  /// The path of a process's network namespace.
  package static func path(ofProcess process: Int32) -> String { "/proc/\(process)/ns/net" }

  /// Opens the calling thread's own network namespace.
  package static func own() throws(HostNetworkError) -> NetworkNamespace {
    try NetworkNamespace(path: "/proc/thread-self/ns/net")
  }

  /// Creates an anonymous namespace with only a loopback interface.
  ///
  /// It is destroyed with this value, unless something else holds a reference to it.
  package static func make() throws(HostNetworkError) -> NetworkNamespace {
    let subject = "a new network namespace"
    let visit = NamespaceCall<Int32> { () throws(HostNetworkError) in
      try shimCall("unshare", subject: subject) { clinux_leave_for_new_network_namespace() }
      return try systemCall("open", subject: subject) {
        unsafe Glibc.open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC)
      }
    }
    let descriptor = FileDescriptor(owning: try visit.perform())
    return try NetworkNamespace(path: "/proc/self/fd/\(descriptor.rawValue)")
  }

  /// Whether this is the calling thread's namespace.
  package var isOwn: Bool {
    get throws(HostNetworkError) { try Self.own().identity == identity }
  }

  /// The descriptor, for netlink attributes. Valid for the lifetime of this value.
  package var rawDescriptor: Int32 { descriptor.rawValue }

  /// Runs `body` in the namespace on a temporary thread and waits for it.
  ///
  /// To propagate other error types, return them: `run { Result { try other() } }`.
  package borrowing func run<Value: Sendable>(
    _ body: @escaping @Sendable () throws(HostNetworkError) -> Value
  ) throws(HostNetworkError) -> Value {
    let target = descriptor.rawValue
    let path = path
    let visit = NamespaceCall<Value> { () throws(HostNetworkError) in
      try shimCall("setns", subject: path) { clinux_enter_network_namespace(target) }
      return try body()
    }
    return try visit.perform()
  }

  /// Runs `body` in the namespace of each item, all on one temporary thread, as a thread costs more
  /// than a short query. The result is nil for an item that fails.
  static func run<Item: Sendable, Value: Sendable>(
    forEach items: [Item],
    in namespace: @escaping @Sendable (Item) throws(HostNetworkError) -> NetworkNamespace,
    _ body: @escaping @Sendable (Item) throws(HostNetworkError) -> Value
  ) throws(HostNetworkError) -> [Value?] {
    @Sendable func visit(_ item: Item) throws(HostNetworkError) -> Value {
      try namespace(item).enter()
      return try body(item)
    }
    return try NamespaceCall<[Value?]> { items.map { try? visit($0) } }.perform()
  }

  private borrowing func enter() throws(HostNetworkError) {
    let target: Int32 = descriptor.rawValue
    try shimCall("setns", subject: path) { clinux_enter_network_namespace(target) }
  }

  private static func open(_ path: String) throws(HostNetworkError) -> FileDescriptor {
    do {
      let look = try FileDescriptor.open(path, flags: Int32(CLINUX_O_PATH))
      try checkKind(of: look, path: path)
      let descriptor = try FileDescriptor.open(path, flags: O_RDONLY | O_NONBLOCK)
      // Check again, as the file may have been replaced between the two opens.
      try checkKind(of: descriptor, path: path)
      try checkType(of: descriptor, path: path)
      return descriptor
    } catch .system(let error) where error.errno == ENOENT || error.errno == ESRCH {
      throw .namespaceMissing(path: path)
    }
  }

  private static func checkKind(
    of descriptor: borrowing FileDescriptor, path: String
  ) throws(HostNetworkError) {
    let number = descriptor.rawValue
    let answer = try shimCall("fstatfs", subject: path) { clinux_is_namespace_file(number) }
    guard answer == 1 else {
      throw .notANetworkNamespace(path: path, reason: "it is another kind of file")
    }
  }

  private static func checkType(
    of descriptor: borrowing FileDescriptor, path: String
  ) throws(HostNetworkError) {
    let number = descriptor.rawValue
    let answer = try shimCall("ioctl", subject: path) { clinux_is_network_namespace(number) }
    guard answer == 1 else {
      throw .notANetworkNamespace(path: path, reason: "it is a namespace of another kind")
    }
  }
}

/// Runs a closure on a dedicated thread and holds its result.
///
/// Sharing is safe because `outcome` is written by the thread and read only after the join. The
/// reference passed to the thread stays retained until the thread consumes it.
@safe
private final class NamespaceCall<Value: Sendable>: NamespaceCallBody, @unchecked Sendable {
  private let work: @Sendable () throws(HostNetworkError) -> Value
  private var outcome: Result<Value, HostNetworkError>?

  init(work: @escaping @Sendable () throws(HostNetworkError) -> Value) {
    self.work = work
  }

  override func run() {
    outcome = Result { () throws(HostNetworkError) in try work() }
  }

  /// Starts the thread, joins it and returns the result.
  func perform() throws(HostNetworkError) -> Value {
    var thread = pthread_t()
    let argument = unsafe Unmanaged.passRetained(self as NamespaceCallBody)
    let result = unsafe pthread_create(
      &thread, nil,
      { argument in
        if let argument = unsafe argument {
          unsafe Unmanaged<NamespaceCallBody>.fromOpaque(argument).takeRetainedValue().run()
        }
        return nil
      }, argument.toOpaque())
    guard result == 0 else {
      unsafe argument.release()
      throw .system(SystemError(call: "pthread_create", errno: result, subject: "a namespace"))
    }
    _ = pthread_join(thread, nil)
    guard let outcome else { preconditionFailure("a joined thread has an outcome") }
    return try outcome.get()
  }
}

/// The non-generic base class of `NamespaceCall`, for use in the C thread entry point.
private class NamespaceCallBody {
  func run() {}
}

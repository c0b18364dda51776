// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Posix
internal import Waiting

/// The listening control socket (`AF_UNIX`, `SOCK_SEQPACKET`) of a memif port.
///
/// Its name is an absolute path, or `@name` for an abstract socket. An open abstract socket keeps
/// its network namespace alive.
///
/// Sound: a name is copied into a socket address only if it fits, and no pointer outlives its call.
package final class MemifSocket: Sendable {
  /// Connecting needs write permission, so this allows the owner and the group.
  private static let fileMode: mode_t = 0o660
  /// The listen backlog. Only one client is served at a time.
  private static let backlog: Int32 = 8
  /// `SIOCGSKNS` of <linux/sockios.h>.
  private static let getNamespace: UInt = 0x894C
  /// The control plane's queue calls in here, and a socket file may be on any disk.
  private static let disk = BoundedCaller(milliseconds: 1000)

  private let name: String
  private let socket: FileDescriptor

  /// The descriptor; valid while the object lives.
  package var descriptor: Int32 { socket.rawValue }

  /// Binds and listens. An abstract socket is created in the calling thread's network namespace.
  ///
  /// Creates missing directories and replaces a stale socket file. Throws `socketInUse` or
  /// `notASocket` if the name is otherwise taken.
  package init(listeningAt name: String) throws(HostNetworkError) {
    let isFile: Bool = !Self.isAbstract(name)
    if isFile {
      try Self.makeDirectories(above: name)
      try Self.removeStaleFile(at: name)
    }
    let socket: FileDescriptor = try Self.make(SOCK_SEQPACKET, for: name)
    let number: Int32 = socket.rawValue
    // `bind` creates the file with this mode, so no other user can connect before the final chmod.
    _ = try systemCall("fchmod", subject: name) { fchmod(number, 0o600) }
    do throws(HostNetworkError) {
      try Self.call("bind", at: name) { unsafe bind(number, $0, $1) }
    } catch .system(let error) where error.errno == EADDRINUSE {
      throw .socketInUse(name: name)
    }
    if isFile {
      // A container may own the directory and could replace the file with a symlink.
      _ = try systemCall("fchmodat", subject: name) {
        unsafe fchmodat(AT_FDCWD, name, Self.fileMode, AT_SYMLINK_NOFOLLOW)
      }
    }
    _ = try systemCall("listen", subject: name) { listen(number, Self.backlog) }
    self.name = name
    self.socket = socket
  }

  /// Like `init`, but fails if the disk of the socket file stalls.
  static func listening(at name: String) throws(HostNetworkError) -> MemifSocket {
    if isAbstract(name) { return try MemifSocket(listeningAt: name) }
    let result: Result<MemifSocket, HostNetworkError>? = disk.call {
      Result { () throws(HostNetworkError) in try MemifSocket(listeningAt: name) }
    }
    guard let result else { throw .system("bind", Errno(ETIMEDOUT), subject: name) }
    return try result.get()
  }

  /// Removes a socket file without a listener. What a stalled disk leaves, `init` replaces.
  static func removeFile(at path: String) { _ = disk.call { try? removeStaleFile(at: path) } }

  /// Duplicates another daemon's socket. Returns nil unless it is listening at `name`.
  package init?(adopting descriptor: Int32, at name: String) {
    guard Self.isSocket(descriptor, at: name, listening: true),
      let socket = try? FileDescriptor.duplicating(descriptor)
    else { return nil }
    self.name = name
    self.socket = socket
  }

  /// Listens at an abstract name in the network namespace of a connection that was accepted there.
  /// The namespace may have no path any more.
  package static func listening(
    at name: String, beside connection: Int32
  ) throws(HostNetworkError) -> MemifSocket {
    let namespace = FileDescriptor(
      owning: try systemCall("SIOCGSKNS", subject: name) { ioctl(connection, getNamespace) })
    let path: String = "/proc/self/fd/\(namespace.rawValue)"
    let socket: MemifSocket = try NetworkNamespace(path: path).run { () throws(HostNetworkError) in
      try MemifSocket(listeningAt: name)
    }
    _ = consume namespace
    return socket
  }

  /// Whether a descriptor is a connection that was accepted at `name`.
  package static func isConnection(_ descriptor: Int32, at name: String) -> Bool {
    isSocket(descriptor, at: name, listening: false)
  }

  private static func isSocket(_ descriptor: Int32, at name: String, listening: Bool) -> Bool {
    func option(_ option: Int32) -> Int32? {
      var value: Int32 = 0
      var length = socklen_t(MemoryLayout<Int32>.size)
      return unsafe getsockopt(descriptor, SOL_SOCKET, option, &value, &length) == 0 ? value : nil
    }
    guard option(SO_DOMAIN) == AF_UNIX, option(SO_TYPE) == Int32(SOCK_SEQPACKET.rawValue),
      option(SO_ACCEPTCONN) == (listening ? 1 : 0)
    else { return false }
    var address = [UInt8](repeating: 0, count: MemoryLayout<sockaddr_un>.size)
    var length = socklen_t(address.count)
    let result: Int32 = unsafe address.withUnsafeMutableBytes {
      unsafe getsockname(
        descriptor, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), &length)
    }
    let wanted: [UInt8] = isAbstract(name) ? [0] + name.utf8.dropFirst() : Array(name.utf8) + [0]
    let path: ArraySlice<UInt8> = address.prefix(Int(length))
    return result == 0 && path.dropFirst(MemoryLayout<sa_family_t>.size).elementsEqual(wanted)
  }

  /// Removes the socket file, if any, after a failed attach.
  package func withdraw() {
    if !Self.isAbstract(name) { _ = Self.disk.call { [name] in Files.remove(name) } }
  }

  package static func isAbstract(_ name: String) -> Bool { name.utf8.first == UInt8(ascii: "@") }

  /// Whether anything exists at a path, including a dangling symlink; true while the disk stalls.
  static func hasFile(at path: String) -> Bool { disk.call { type(at: path) != nil } ?? true }

  /// Removes a socket file without a listener. Throws if anything else is at the path.
  static func removeStaleFile(at path: String) throws(HostNetworkError) {
    guard let type = type(at: path) else { return }
    guard type == S_IFSOCK else { throw .notASocket(path: path) }
    // Probe with a datagram socket: it fails with EPROTOTYPE without disturbing a listener.
    let probe: FileDescriptor = try make(SOCK_DGRAM, for: path)
    let number: Int32 = probe.rawValue
    do throws(HostNetworkError) {
      try call("connect", at: path) { unsafe connect(number, $0, $1) }
    } catch .system(let error) where error.errno == ECONNREFUSED {
      _ = try systemCall("unlink", subject: path) { unsafe unlink(path) }
      return
    } catch .system(let error) where error.errno == EPROTOTYPE {
      throw .socketInUse(name: path)
    }
    _ = consume probe
    throw .socketInUse(name: path)
  }

  /// Returns the `S_IFMT` bits of a path without following symlinks, or nil if it does not exist.
  private static func type(at path: String) -> mode_t? {
    var status = stat()
    return unsafe lstat(path, &status) == 0 ? status.st_mode & S_IFMT : nil
  }

  private static func makeDirectories(above path: String) throws(HostNetworkError) {
    var directory: String = ""
    for part in path.split(separator: "/").dropLast() {
      directory += "/\(part)"
      guard type(at: directory) == nil else { continue }
      _ = try systemCall("mkdir", subject: directory) { unsafe mkdir(directory, 0o755) }
      // The systemd unit's umask would lock out non-root clients.
      var status = stat()
      guard unsafe lstat(directory, &status) == 0, status.st_mode & 0o755 != 0o755 else { continue }
      _ = try systemCall("chmod", subject: directory) {
        unsafe fchmodat(AT_FDCWD, directory, 0o755, AT_SYMLINK_NOFOLLOW)
      }
    }
  }

  private static func make(
    _ type: __socket_type, for name: String
  ) throws(HostNetworkError) -> FileDescriptor {
    let flags = Int32(type.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    return FileDescriptor(
      owning: try systemCall("socket", subject: name) { Glibc.socket(AF_UNIX, flags, 0) })
  }

  /// Calls `body` with the `sockaddr_un` for a name.
  ///
  /// An abstract address is not padded, to match DPDK and libmemif.
  @safe
  private static func call(
    _ call: String, at name: String, _ body: (UnsafePointer<sockaddr>?, socklen_t) -> Int32
  ) throws(HostNetworkError) {
    var path: [UInt8] = Array(name.utf8)
    var address = sockaddr_un()
    try checkRange(
      "a socket's name of length", path.count, 2...MemoryLayout.size(ofValue: address.sun_path) - 1)
    if isAbstract(name) { path[0] = 0 }
    address.sun_family = sa_family_t(AF_UNIX)
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: path) }
    let length = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
    _ = try systemCall(call, subject: name) {
      unsafe withUnsafeBytes(of: address) { bytes in
        unsafe body(bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), length)
      }
    }
  }
}

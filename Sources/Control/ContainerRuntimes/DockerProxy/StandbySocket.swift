// SPDX-License-Identifier: Apache-2.0

import APIClient
import FoundationEssentials
import Glibc
import Posix

/// The standby's listener at the path of one of weftd's plugin sockets.
package struct StandbySocket {
  let path: String
  private(set) var listener: RelayEnd?
  private var identity: FileIdentity?

  /// Whether a standby looks after the path, so that weftd may replace the listener there.
  package static func exists(at path: String) -> Bool {
    guard Files.exists(lockPath(for: path)) else { return false }
    do { _ = try FileDescriptor.locking(lockPath(for: path), isWaiting: false) } catch {
      return error.code == EWOULDBLOCK
    }
    return false
  }

  private static func lockPath(for path: String) -> String { path + ".standby" }

  /// Takes the path's lock for the rest of the process.
  init(path: String) throws(Errno) {
    self.path = path
    try FileDescriptor.locking(Self.lockPath(for: path), isWaiting: false).leak()
  }

  private var isPublished: Bool {
    identity != nil && (try? Files.status(of: path))?.identity == identity
  }

  var isServedByDaemon: Bool { !isPublished && Self.isServed(path) }

  private static func isServed(_ path: String) -> Bool {
    APIClient(socketPath: path, timeout: .seconds(1)).isServed()
  }

  /// Listens at the path, unless weftd does or begins to meanwhile.
  mutating func claim() throws {
    guard !isPublished, !Self.isServed(path) else { return }
    close()
    let directory: String = path + ".d"
    let (own, stale): (String, String) = (directory + "/new", directory + "/old")
    try Files.makeDirectory(directory, mode: 0o700)
    defer { try? FileManager.default.removeItem(atPath: directory) }
    listener = try RelayEnd.listening(at: own)
    try FileManager.default.setAttributes([.posixPermissions: 0o600], ofItemAtPath: own)
    identity = try Files.status(of: own).identity
    if let type = try? FileManager.default.attributesOfItem(atPath: path)[.type] {
      guard type as? FileAttributeType == .typeSocket else { throw Errno(ENOTSOCK) }
      try Files.move(path, to: stale)
    }
    // Unlike a rename, a link never replaces a socket that weftd has just created.
    do throws(Errno) { try Files.link(Self.isServed(stale) ? stale : own, at: path) } catch {
      if error.code != EEXIST { throw error }
    }
  }

  /// Leaves the file, which may be weftd's by now.
  mutating func close() {
    listener?.close()
    (listener, identity) = (nil, nil)
  }
}

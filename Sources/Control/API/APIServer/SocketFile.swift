// SPDX-License-Identifier: Apache-2.0

import APIClient
import FoundationEssentials
import Posix

/// Creates and removes the API's Unix socket file with safe permissions.
///
/// A socket is reachable as soon as it is bound, with a mode set by the umask. It is therefore
/// bound in a private directory, changed to mode 0600 and then renamed into place. A stale socket
/// file is replaced, but only after a connection to it was refused, or with `replacesListener`.
struct SocketFile: Sendable {
  /// The public path that clients connect to.
  let path: String
  /// Whether others can replace files in the directory with symlinks. The socket is then bound and
  /// given its mode one level up.
  var isDirectoryShared: Bool = false
  /// The ID of a group that may connect besides the owner.
  var group: Int?
  var replacesListener: Bool = false

  /// The length in bytes of the temporary name `.XXXXXX/s`.
  private static let hiddenNameLength = 9

  private var directory: String {
    path.split(separator: "/").dropLast().reduce(into: "") { $0 += "/\($1)" }
  }

  /// Creates the parent directory and checks that no other daemon is listening.
  func prepare() throws(ControlServerError) {
    let length = max(path.utf8.count, directory.utf8.count + 1 + Self.hiddenNameLength)
    guard path.utf8.first == UInt8(ascii: "/"), path.utf8.last != UInt8(ascii: "/"),
      !path.utf8.contains(0), length <= APIClient.pathLengthMax
    else { throw .unusablePath(path) }
    try makeDirectory(directory, mode: 0o755)
    guard let type = attributes(path)?[.type] as? FileAttributeType else { return }
    guard type == .typeSocket else { throw .notASocket(path) }
    if !replacesListener, APIClient(socketPath: path, timeout: .seconds(2)).isServed() {
      throw .anotherServer(path)
    }
  }

  /// Creates a private temporary directory and returns the path to bind in it.
  func makePrivateDirectory() throws(ControlServerError) -> String {
    let number = UInt32.random(in: 0x10_0000...0xFF_FFFF)
    let parent: String =
      isDirectoryShared
      ? String(directory.prefix(upTo: directory.lastIndex(of: "/") ?? directory.endIndex))
      : directory
    let hidden = "\(parent)/.\(String(number, radix: 16))"
    try makeDirectory(hidden, mode: 0o700)
    return "\(hidden)/s"
  }

  /// Sets the bound socket's mode to 0600, or 0660 with a group, and moves it to `path`.
  func publish(from hidden: String) throws(ControlServerError) -> FileIdentity {
    if let group {
      do {
        try FileManager.default.setAttributes(
          [.groupOwnerAccountID: UInt(clamping: group)], ofItemAtPath: hidden)
      } catch {
        throw .fileSystem(
          "cannot give \(path) to the group \(group), which needs CAP_CHOWN", reason(error))
      }
    }
    do {
      let mode: Int = group == nil ? 0o600 : 0o660
      try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: hidden)
      if attributes(path)?[.type] as? FileAttributeType == .typeSocket {
        // In one step, so that clients always find a socket.
        try Files.move(hidden, to: path)
      } else {
        try FileManager.default.moveItem(atPath: hidden, toPath: path)
      }
    } catch {
      throw .fileSystem("cannot create the socket at \(path)", reason(error))
    }
    guard let identity = identity() else {
      throw .fileSystem("the socket was put at \(path)", "it is not there")
    }
    return identity
  }

  /// Removes the hidden directory, with the socket if it is still there.
  func removePrivateDirectory(_ hidden: String) {
    try? FileManager.default.removeItem(atPath: String(hidden.dropLast(2)))
  }

  /// Removes the socket file unless another process has replaced it.
  func remove(_ published: FileIdentity) {
    guard identity() == published else { return }
    try? FileManager.default.removeItem(atPath: path)
  }

  private func makeDirectory(_ directory: String, mode: Int) throws(ControlServerError) {
    guard !directory.isEmpty, attributes(directory) == nil else { return }
    do {
      try FileManager.default.createDirectory(
        atPath: directory, withIntermediateDirectories: true,
        attributes: [.posixPermissions: mode])
      try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: directory)
    } catch {
      throw .fileSystem("the directory \(directory) cannot be made", reason(error))
    }
  }

  private func identity() -> FileIdentity? { try? Files.status(of: path).identity }

  /// Does not follow symlinks. Returns nil if the file does not exist.
  private func attributes(_ path: String) -> [FileAttributeKey: Any]? {
    try? FileManager.default.attributesOfItem(atPath: path)
  }

  private func reason(_ error: any Error) -> String {
    guard let error = error as? CocoaError else { return "\(error)" }
    return switch error.code {
    case .fileWriteNoPermission, .fileReadNoPermission: "permission denied"
    case .fileWriteVolumeReadOnly: "the file system is read-only"
    case .fileWriteOutOfSpace: "no space left"
    case .fileWriteFileExists: "there is a file in the way"
    case .fileNoSuchFile, .fileReadNoSuchFile: "a parent directory is missing"
    default: "file system error \(error.code.rawValue)"
    }
  }
}

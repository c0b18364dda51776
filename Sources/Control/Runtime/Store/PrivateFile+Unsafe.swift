// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Posix

/// A file outside the database that only its owner may read, and that is replaced atomically.
///
/// Sound: system calls receive strings and arrays that outlive the call, with their own lengths.
package struct PrivateFile: Sendable {
  package struct Failure: Error, CustomStringConvertible {
    package let description: String
  }

  private static let lengthMax: Int = 16 << 20

  package let path: String

  package init(_ path: String) { self.path = path }

  /// Returns nil if the file does not exist.
  package func read() throws(Failure) -> [UInt8]? {
    do {
      let status: FileStatus = try Files.status(of: path)
      guard status.isFile, status.size <= Self.lengthMax else {
        throw Failure(description: "\(path) is not a regular file of at most 16 MiB")
      }
      guard status.mode & 0o077 == 0 else {
        throw Failure(description: "\(path) is accessible to other users: run 'chmod 600 \(path)'")
      }
      return try Files.read(path, limit: status.size)
    } catch {
      if error as? Errno == Errno(ENOENT) { return nil }
      throw error as? Failure ?? Failure(description: "cannot read \(path): \(error)")
    }
  }

  /// Creates missing directories, and returns once the contents are on disk.
  package func write(_ bytes: [UInt8]) throws(Failure) {
    do throws(Errno) {
      let path: String = writablePath
      try StoreLocation.makeDirectories(StoreLocation.split(path).directory)
      try Files.replace(path, by: bytes, mode: 0o600)
    } catch {
      throw Failure(description: "cannot write \(path): \(error)")
    }
  }

  package func remove() { Files.remove(writablePath) }

  /// weft.service mounts all but its own directories read-only, and cannot know the configured
  /// ones. systemd's root has the same files.
  package var writablePath: String {
    guard unsafe getenv("INVOCATION_ID") != nil else { return path }
    var directory: String = StoreLocation.split(path).directory
    while unsafe access(directory, W_OK) != 0 {
      if errno == EROFS {
        // An absolute symbolic link would lead back into this process's root.
        guard let resolved = try? Files.resolve(directory) else { break }
        let rest: Substring = path.dropFirst(directory.count)
        return "/proc/1/root\(resolved)/\(rest.drop { $0 == "/" })"
      }
      guard errno == ENOENT, directory.utf8.count > 1 else { break }
      directory = StoreLocation.split(directory).directory
    }
    return path
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Glibc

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
    var status = stat()
    guard unsafe stat(path, &status) == 0 else {
      if errno == ENOENT { return nil }
      throw Failure(description: "cannot read \(path): \(SystemFailure(code: errno).reason)")
    }
    guard status.st_mode & S_IFMT == S_IFREG, status.st_size <= Self.lengthMax else {
      throw Failure(description: "\(path) is not a regular file of at most 16 MiB")
    }
    guard status.st_mode & 0o077 == 0 else {
      throw Failure(description: "\(path) is accessible to other users: run 'chmod 600 \(path)'")
    }
    do {
      return try FileSystem.beginning(of: path, count: status.st_size, forWriting: false)
    } catch {
      throw Failure(description: "cannot read \(path): \(error.reason)")
    }
  }

  /// Creates missing directories, and returns once the contents are on disk.
  package func write(_ bytes: [UInt8]) throws(Failure) {
    do throws(SystemFailure) {
      let path: String = writablePath
      let directory: String = StoreLocation.split(path).directory
      try StoreLocation.makeDirectories(directory)
      let temporary: String = try FileSystem.makeTemporaryFile(of: path)
      defer { FileSystem.remove(temporary) }
      let descriptor: Int32 = unsafe open(temporary, O_WRONLY | O_CLOEXEC)
      guard descriptor >= 0 else { throw SystemFailure(code: errno) }
      defer { close(descriptor) }
      let count: Int = unsafe Glibc.write(descriptor, bytes, bytes.count)
      guard count == bytes.count else { throw SystemFailure(code: count < 0 ? errno : ENOSPC) }
      guard fsync(descriptor) == 0, unsafe rename(temporary, path) == 0 else {
        throw SystemFailure(code: errno)
      }
      try FileSystem.sync(directory)
    } catch {
      throw Failure(description: "cannot write \(path): \(error.reason)")
    }
  }

  package func remove() { FileSystem.remove(writablePath) }

  /// weft.service mounts all but its own directories read-only, and cannot know the configured
  /// ones. systemd's root has the same files.
  package var writablePath: String {
    guard unsafe getenv("INVOCATION_ID") != nil else { return path }
    var directory: String = StoreLocation.split(path).directory
    while unsafe access(directory, W_OK) != 0 {
      if errno == EROFS {
        // An absolute symbolic link would lead back into this process's root.
        guard let resolved = unsafe realpath(directory, nil) else { break }
        defer { unsafe free(resolved) }
        let rest: Substring = path.dropFirst(directory.count)
        return "/proc/1/root\(unsafe String(cString: resolved))/\(rest.drop { $0 == "/" })"
      }
      guard errno == ENOENT, directory.utf8.count > 1 else { break }
      directory = StoreLocation.split(directory).directory
    }
    return path
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Posix

// Sound: `openat` reads the name only during the call, and its directory stays open meanwhile.
extension Sysctl {
  /// Writes settings by their paths in a directory of `/proc/sys`, and skips any that are missing.
  ///
  /// The directory is looked up only once, because the kernel compares each lookup below
  /// `/proc/sys/net` with the cached entries of all network namespaces.
  static func set(
    _ values: KeyValuePairs<String, String>, in directory: String
  ) throws(HostNetworkError) {
    let parent: FileDescriptor
    let path: String = "/proc/sys/\(directory)"
    do { parent = try FileDescriptor.opening(path, O_RDONLY | O_DIRECTORY) } catch {
      guard error.code == ENOENT else { throw .system("open", error, subject: path) }
      return
    }
    let number: Int32 = parent.rawValue
    for (name, value) in values {
      do {
        let file = FileDescriptor(
          owning: try Errno.check { unsafe openat(number, name, O_WRONLY | O_CLOEXEC) })
        try file.write(Array(value.utf8))
      } catch {
        if error.code != ENOENT { throw .system("write", error, subject: "\(path)/\(name)") }
      }
    }
    withExtendedLifetime(parent) {}
  }
}

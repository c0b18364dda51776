// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import Reports

/// The file by which programs in a container know whom to ask for names (resolv.conf(5)).
///
/// Sound: the kernel's calls get texts and arrays that live for the call, and each descriptor is
/// closed once.
enum ContainerResolver {
  /// Has a container ask weftd; `names` says where it answers.
  ///
  /// That of a named network namespace is the one that `ip netns exec` puts in the place of the
  /// host's; that of a process is in its own file system.
  static func write(_ names: NamesReport, for namespace: NamespaceOptions) throws {
    let servers = names.addresses.filter(\.isContainersServer).map { "nameserver \($0)\n" }.joined()
    let text = "search \(names.domain)\n\(servers)"
    if let pid = namespace.pid { return try write(text, below: "/proc/\(pid)/root", ["etc"]) }
    try write(text, below: "/etc", ["netns", ContainerNamespace.label(namespace.netns ?? "")])
  }

  /// Throws if nobody can say where the container's files are.
  static func check(_ namespace: NamespaceOptions) throws {
    guard let path = namespace.netns, ContainerNamespace.label(path) == path else { return }
    throw ValidationError(
      "\(path) does not say where the container's files are: give --pid with --resolver")
  }

  /// Writes the file into a folder that is made if need be.
  ///
  /// No link is followed below `root`: a container could have it lead to a file of the host.
  private static func write(_ text: String, below root: String, _ folders: [String]) throws {
    var folder = unsafe open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    var path = root
    defer { close(folder) }
    for name in folders {
      path += "/\(name)"
      _ = unsafe mkdirat(folder, name, 0o755)
      let next = unsafe openat(folder, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC, 0)
      guard next >= 0 else { throw failure(path) }
      close(folder)
      folder = next
    }
    path += "/resolv.conf"
    let file = unsafe openat(
      folder, "resolv.conf", O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0o644)
    guard file >= 0 else { throw failure(path) }
    defer { close(file) }
    let bytes = Array(text.utf8)
    let count = unsafe bytes.withUnsafeBytes { unsafe Glibc.write(file, $0.baseAddress, $0.count) }
    guard count == bytes.count else { throw failure(path) }
  }

  private static func failure(_ path: String) -> ExitCode {
    let reason = unsafe String(cString: strerror(errno))
    StandardError.write(
      "weft: the container is attached, but \(path) cannot be written: \(reason); have it ask"
        + " weftd by hand, 'weft dns-args' prints where")
    return .failure
  }
}

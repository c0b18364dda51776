// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import Glibc
import Posix

/// Accesses files in a container's `/etc`: `/etc/netns/NAME` for a named namespace, or the root
/// file system of a process.
///
/// Sound: system calls receive only strings and arrays that outlive the call, and each descriptor
/// is closed once.
struct ContainerEtcFiles {
  /// `/proc/PID/root`, or the host's `/etc` for a named namespace.
  private let root: String
  /// The path components from the directory `root` to the container's `/etc`.
  private let folders: [String]
  /// The namespace name; nil if the container is identified by PID.
  private let label: String?

  init(pid: Int32?, netns: String?) {
    label = pid == nil ? ContainerNamespace.label(netns ?? "") : nil
    root = pid.map { "/proc/\($0)/root" } ?? "/etc"
    folders = label.map { ["netns", $0] } ?? ["etc"]
  }

  /// Throws for an unnamed namespace path, whose files cannot be located.
  static func check(_ namespace: NamespaceOptions) throws {
    guard let path = namespace.netns, ContainerNamespace.label(path) == path else { return }
    throw ValidationError(
      "cannot find the container's files from \(path): use --pid with --resolver or --rewrite-hosts"
    )
  }

  /// The namespace name or the container's `/etc/hostname`; empty if unknown.
  var hostNames: [String] {
    if let label { return [label] }
    return (read("hostname") ?? "").split(whereSeparator: \.isWhitespace).prefix(1)
      .map(String.init).filter(DockerName.isName)
  }

  /// Returns the first 4 KiB of a file, or nil if it cannot be opened.
  func read(_ name: String) -> String? {
    (try? open(name, O_RDONLY).read(limit: 4096)).map { String(decoding: $0, as: UTF8.self) }
  }

  /// Writes a file, creating its directory if needed. On failure, prints the error and throws.
  func write(_ text: String, to name: String) throws {
    do {
      let file: FileDescriptor = try open(name, O_WRONLY | O_CREAT)
      let status: FileStatus = try file.status()
      guard status.isFile else { throw failure(name, "not a regular file") }
      guard (try? Files.status(of: "/etc/\(name)"))?.identity != status.identity else {
        throw failure(name, "the file belongs to the host")
      }
      try Errno.check { ftruncate(file.rawValue, 0) }
      try file.write(Array(text.utf8))
    } catch let error as Errno {
      throw failure(name, error.description)
    }
  }

  /// Does not follow symlinks below `root`, which a container could point at host files.
  private func open(_ name: String, _ access: Int32) throws(Errno) -> FileDescriptor {
    var file = try FileDescriptor.opening(root, O_RDONLY | O_DIRECTORY)
    for (index, part) in (folders + [name]).enumerated() {
      let (parent, isDirectory): (Int32, Bool) = (file.rawValue, index < folders.count)
      if isDirectory, access & O_CREAT != 0 { _ = unsafe mkdirat(parent, part, 0o755) }
      let flags: Int32 = (isDirectory ? O_DIRECTORY : access | O_NONBLOCK) | O_NOFOLLOW | O_CLOEXEC
      file = FileDescriptor(owning: try Errno.check { unsafe openat(parent, part, flags, 0o644) })
    }
    return file
  }

  private func failure(_ name: String, _ reason: String) -> ExitCode {
    let path = ([root] + folders + [name]).joined(separator: "/")
    let advice =
      name == "hosts"
      ? "add the entries manually"
      : "set its DNS server manually to the address from 'weft dns-args'"
    StandardError.write(
      "weft: the container is attached, but \(path) cannot be written: \(reason); \(advice)")
    return .failure
  }
}

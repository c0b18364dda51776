// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import Glibc

/// Accesses files in a container's `/etc`: `/etc/netns/NAME` for a named namespace, or the root
/// file system of a process.
///
/// Sound: system calls receive only strings and arrays that outlive the call, and each descriptor
/// is closed once.
struct ContainerEtcFiles {
  private let root: String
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
    let file = open(name, O_RDONLY)
    guard file >= 0 else { return nil }
    defer { close(file) }
    var bytes = [UInt8](repeating: 0, count: 4096)
    let count = unsafe Glibc.read(file, &bytes, 4096)
    return String(decoding: bytes.prefix(max(count, 0)), as: UTF8.self)
  }

  /// Writes a file, creating its directory if needed. On failure, prints the error and throws.
  func write(_ text: String, to name: String) throws {
    let file = open(name, O_WRONLY | O_CREAT)
    guard file >= 0 else { throw failure(name, unsafe String(cString: strerror(errno))) }
    defer { close(file) }
    var (own, hosts) = (stat(), stat())
    guard unsafe fstat(file, &own) == 0, own.st_mode & S_IFMT == S_IFREG else {
      throw failure(name, "not a regular file")
    }
    if unsafe stat("/etc/\(name)", &hosts) == 0, hosts.st_dev == own.st_dev,
      hosts.st_ino == own.st_ino
    {
      throw failure(name, "the file belongs to the host")
    }
    let bytes = Array(text.utf8)
    guard ftruncate(file, 0) == 0, unsafe Glibc.write(file, bytes, bytes.count) == bytes.count
    else {
      throw failure(name, unsafe String(cString: strerror(errno)))
    }
  }

  /// Returns a descriptor, or -1 with `errno` set. Does not follow symlinks below `root`, which a
  /// container could point at host files.
  private func open(_ name: String, _ access: Int32) -> Int32 {
    var directory = unsafe Glibc.open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard directory >= 0 else { return -1 }
    defer { close(directory) }
    for part in folders {
      if access & O_CREAT != 0 { _ = unsafe mkdirat(directory, part, 0o755) }
      let next = unsafe openat(directory, part, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC, 0)
      guard next >= 0 else { return -1 }
      close(directory)
      directory = next
    }
    return unsafe openat(directory, name, access | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC, 0o644)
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

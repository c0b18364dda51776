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
  /// In bytes. A container controls the size of its files.
  private static let lengthMax: Int = 4 << 20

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

  /// Returns a whole file; nil unless it is a regular file of the container's own.
  func contents(of name: String) -> [UInt8]? {
    guard let file = try? open(name, O_RDONLY), (try? obstacle(file, name) == nil) == true
    else { return nil }
    return try? file.read(limit: Self.lengthMax)
  }

  /// Writes a `ReplacedFile`, creating its directory if needed. It saves `earlier`, or else the
  /// present contents. On failure, prints the error and throws.
  func write(_ text: String, to name: String, saving earlier: [UInt8]? = nil) throws {
    let bytes: [UInt8] = ReplacedFile.contents(text, replacing: earlier ?? contents(of: name))
    if let reason: String = overwrite(name, with: bytes) { throw failure(name, reason) }
  }

  /// Removes the file if `bytes` is nil. On failure, prints the error.
  func restore(_ name: String, to bytes: [UInt8]?) {
    // Running processes of `ip netns exec` keep a removed file, in place of the host's.
    let inherited: [UInt8]? = label == nil ? nil : try? FileIO.read("/etc/\(name)")
    if let reason: String = overwrite(name, with: bytes ?? inherited ?? []) {
      return StandardError.write(
        "weft: \(path(of: name)) cannot be restored: \(reason); replace Weft's block there with "
          + "its '#was:' lines")
    }
    guard bytes == nil, let directory = try? open(".", O_RDONLY) else { return }
    _ = unsafe unlinkat(directory.rawValue, name, 0)
    if label != nil { _ = unsafe rmdir(path(of: "")) }
  }

  /// Writes in place, because the file may be a bind mount. Returns the reason for a failure.
  private func overwrite(_ name: String, with bytes: [UInt8]) -> String? {
    guard bytes.count <= Self.lengthMax else { return Errno(EFBIG).description }
    do throws(Errno) {
      let file: FileDescriptor = try open(name, O_RDWR | O_CREAT)
      if let reason: String = try obstacle(file, name) { return reason }
      // A full disk must fail before the only copy of the original is overwritten.
      let code: Int32 = posix_fallocate(file.rawValue, 0, bytes.count)
      guard code != ENOSPC, code != EDQUOT else { throw Errno(code) }
      try file.write(bytes)
      try Errno.check { ftruncate(file.rawValue, bytes.count) }
      return nil
    } catch {
      return error.description
    }
  }

  /// Returns the reason to leave a file alone, if any.
  private func obstacle(_ file: borrowing FileDescriptor, _ name: String) throws(Errno) -> String? {
    let status: FileStatus = try file.status()
    guard status.isFile else { return "not a regular file" }
    guard (try? Files.status(of: "/etc/\(name)"))?.identity != status.identity else {
      return "the file belongs to the host"
    }
    return status.size > Self.lengthMax ? Errno(EFBIG).description : nil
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

  private func path(of name: String) -> String {
    ([root] + folders + [name]).joined(separator: "/")
  }

  private func failure(_ name: String, _ reason: String) -> ExitCode {
    let path: String = self.path(of: name)
    let advice =
      name == "hosts"
      ? "add the entries manually"
      : "set its DNS server manually to the address from 'weft dns-args'"
    StandardError.write(
      "weft: the container is attached, but \(path) cannot be written: \(reason); \(advice)")
    return .failure
  }
}

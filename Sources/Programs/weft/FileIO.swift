// SPDX-License-Identifier: Apache-2.0

import APICore
import Glibc
import Posix

/// Reads and writes small files in one piece, with errors that the command line can print.
enum FileIO {
  /// In bytes; larger than any configuration or password file that weftd accepts.
  private static let lengthMax: Int = 2 << 20

  /// Reads a file or pipe; nil if it does not exist.
  static func read(_ path: String) throws -> [UInt8]? {
    do { return try rest(of: .opening(path)) } catch {
      guard error.code == ENOENT else { throw failure("read", path, error) }
      return nil
    }
  }

  /// Reads a file named by the user, or standard input for `-`. Stops after `limit + 1` bytes.
  static func input(_ path: String, limit: Int) throws(RequestValidationError) -> [UInt8] {
    do throws(Errno) {
      let file: FileDescriptor = try path == "-" ? .duplicating(STDIN_FILENO) : .opening(path)
      return try file.read(limit: limit + 1)
    } catch {
      throw RequestValidationError(
        "\(path) cannot be read (\(error))", accepted: "a file, or - for standard input")
    }
  }

  /// The text of a file; empty if it cannot be read.
  static func text(_ path: String) -> String {
    String(decoding: (try? read(path)) ?? [], as: UTF8.self)
  }

  /// Returns the whole lines among the last `length` bytes of a file; nil if it cannot be read.
  static func tail(_ path: String, length: Int) -> String? {
    guard let file = try? FileDescriptor.opening(path, O_RDONLY | O_NONBLOCK) else { return nil }
    let isCut: Bool = lseek(file.rawValue, -length, SEEK_END) > 0
    return (try? rest(of: file)).map { bytes in
      String(decoding: bytes.drop { isCut && $0 != UInt8(ascii: "\n") }, as: UTF8.self)
    }
  }

  /// Writes a new file that only its owner may read, or standard output for "-".
  static func create(_ path: String, with bytes: [UInt8]) throws {
    do throws(Errno) {
      guard path != "-" else { return try FileDescriptor.duplicating(STDOUT_FILENO).write(bytes) }
      let file = try FileDescriptor.opening(path, O_WRONLY | O_CREAT | O_EXCL)
      do throws(Errno) { try file.write(bytes) } catch {
        Files.remove(path)
        throw error
      }
    } catch {
      throw failure("write", path, error)
    }
  }

  /// Reads a descriptor to EOF.
  static func rest(of file: borrowing FileDescriptor) throws(Errno) -> [UInt8] {
    let bytes: [UInt8] = try file.read(limit: lengthMax + 1)
    guard bytes.count <= lengthMax else { throw Errno(EFBIG) }
    return bytes
  }

  static func replace(_ path: String, by bytes: [UInt8], mode: mode_t) throws {
    do { try Files.replace(path, by: bytes, mode: mode) } catch {
      throw failure("write", path, error)
    }
  }

  static func move(_ path: String, to target: String) throws {
    do { try Files.move(path, to: target) } catch { throw failure("rename", path, error) }
  }

  static func makeDirectory(_ path: String, mode: mode_t) throws {
    do { try Files.makeDirectory(path, mode: mode) } catch { throw failure("make", path, error) }
  }

  /// Returns the first of `path.~1~`, `path.~2~` and so on that does not exist.
  static func unusedName(after path: String) -> String {
    var number: Int = 1
    while Files.exists("\(path).~\(number)~") { number += 1 }
    return "\(path).~\(number)~"
  }

  /// Returns the existing files that `unusedName` may have named.
  static func numberedNames(after path: String) -> [String] {
    (1...100).map { "\(path).~\($0)~" }.filter(Files.exists)
  }

  /// Renames a file to an unused name, and returns that name; nil if the file does not exist.
  @discardableResult
  static func setAside(_ path: String) throws -> String? {
    guard Files.exists(path) else { return nil }
    let target: String = unusedName(after: path)
    try move(path, to: target)
    return target
  }

  /// Blocks until it acquires the directory's `launch.lock`, which is held until exit.
  static func lockUntilExit(directory: String) throws {
    try makeDirectory(directory, mode: 0o755)
    let path: String = "\(directory)/launch.lock"
    do { try FileDescriptor.locking(path, isWaiting: true).leak() } catch {
      throw failure("lock", path, error)
    }
  }

  static func failure(_ verb: String, _ path: String, _ error: Errno = Errno()) -> LaunchFailure {
    LaunchFailure(
      "cannot \(verb) \(path): \(error); fix that and try again",
      code: error.code == EACCES ? .permission : .failed)
  }
}

// SPDX-License-Identifier: Apache-2.0

import APICore
import Dispatch
import FoundationEssentials
import Glibc
import Posix

/// A rotating flow log with one JSON record per line. It is reopened for each write, so external
/// tools may move it.
struct RotatingFlowLogFile: Equatable, Sendable {
  /// A log line that marks a gap in the records.
  private struct LostRecords: Encodable {
    let time: String
    let lost: UInt64
  }

  /// The queue for blocking disk I/O.
  private static let queue = DispatchQueue(label: "weft.flows", qos: .utility)

  let path: String
  /// The size in bytes at which the file is rotated to `path.1`.
  let lengthMax: Int
  /// The number of rotated files to keep.
  let keptCount: Int

  /// Appends records, preceded by a gap marker if `lost` is non-zero. Returns an error message on
  /// failure.
  func append(_ records: [FlowRecord], lost: UInt64, clock: MonitorTimestampClock) async -> String?
  {
    await withCheckedContinuation { continuation in
      Self.queue.async {
        let offset: UInt64 = clock.offset
        var lines: [Data] = records.compactMap {
          try? JSONCoding.printable($0.report(offset: offset))
        }
        let loss = LostRecords(time: FlowRecord.text(ofTime: clock.wall()), lost: lost)
        if lost > 0, let line = try? JSONCoding.compact(loss) { lines.insert(line, at: 0) }
        continuation.resume(returning: append(lines: lines))
      }
    }
  }

  /// Appends whole lines, rotating as needed. Returns an error message on failure.
  func append(lines: [Data]) -> String? {
    do { try write(lines[...]) } catch {
      let reason: String = error.code == ENOTSUP ? "not a regular file" : error.description
      return "flows cannot be written to \(path) (\(reason)); create its directory, free some "
        + "space, or change flows.file"
    }
    return nil
  }

  private func write(_ lines: ArraySlice<Data>) throws(Errno) {
    var rest: ArraySlice<Data> = lines
    while !rest.isEmpty {
      let flags: Int32 = O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW | O_NONBLOCK
      let file = try FileDescriptor.opening(path, flags)
      let status: FileStatus = try file.status()
      guard status.isFile else { throw Errno(ENOTSUP) }
      var bytes: [UInt8] = []
      while let line = rest.first,
        status.size + bytes.count == 0 || status.size + bytes.count + line.count < lengthMax
      {
        bytes.append(contentsOf: line)
        bytes.append(UInt8(ascii: "\n"))
        rest = rest.dropFirst()
      }
      do { try file.write(bytes) } catch {
        // Do not leave a partial line.
        _ = ftruncate(file.rawValue, status.size)
        throw error
      }
      if !rest.isEmpty { try rotate() }
    }
  }

  private func rotate() throws(Errno) {
    for number in stride(from: keptCount, to: 1, by: -1) {
      try? Files.move("\(path).\(number - 1)", to: "\(path).\(number)")
    }
    try Files.move(path, to: "\(path).1")
  }
}

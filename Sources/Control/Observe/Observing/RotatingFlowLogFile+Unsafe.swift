// SPDX-License-Identifier: Apache-2.0

import APICore
import Dispatch
import FoundationEssentials
import Glibc

/// A rotating flow log with one JSON record per line. It is reopened for each write, so external
/// tools may move it.
///
/// Sound: system calls receive only strings and buffers that outlive the call.
package struct RotatingFlowLogFile: Equatable, Sendable {
  /// A log line that marks a gap in the records.
  private struct LostRecords: Encodable {
    let time: String
    let lost: UInt64
  }

  /// The queue for blocking disk I/O.
  private static let queue = DispatchQueue(label: "weft.flows", qos: .utility)

  private let path: String
  private let lengthMax: Int
  private let keptCount: Int

  /// The file is rotated to `path.1` at `lengthMax` bytes, keeping `keptCount` old files.
  package init(path: String, lengthMax: Int, keptCount: Int) {
    self.path = path
    self.lengthMax = lengthMax
    self.keptCount = keptCount
  }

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
    var rest: ArraySlice<Data> = lines[...]
    while !rest.isEmpty {
      let flags: Int32 = O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK
      let descriptor: Int32 = unsafe open(path, flags, 0o600)
      guard descriptor >= 0 else { return problem() }
      defer { close(descriptor) }
      var facts = stat()
      guard unsafe fstat(descriptor, &facts) == 0, facts.st_mode & S_IFMT == S_IFREG else {
        return problem("not a regular file")
      }
      var bytes: [UInt8] = []
      while let line = rest.first,
        facts.st_size + bytes.count == 0 || facts.st_size + bytes.count + line.count < lengthMax
      {
        bytes.append(contentsOf: line)
        bytes.append(UInt8(ascii: "\n"))
        rest = rest.dropFirst()
      }
      let count: Int = unsafe write(descriptor, bytes, bytes.count)
      guard count == bytes.count else {
        let found: String = problem(count < 0 ? nil : "the disk is full")
        // Do not leave a partial line.
        _ = ftruncate(descriptor, facts.st_size)
        return found
      }
      if !rest.isEmpty, !rotate() { return problem() }
    }
    return nil
  }

  private func rotate() -> Bool {
    for number in stride(from: keptCount, to: 1, by: -1) {
      _ = unsafe rename("\(path).\(number - 1)", "\(path).\(number)")
    }
    return unsafe rename(path, "\(path).1") == 0
  }

  private func problem(_ reason: String? = nil) -> String {
    let text: String = unsafe reason ?? String(cString: strerror(errno))
    return
      "flows cannot be written to \(path) (\(text)); create its directory, free some space, or "
      + "change flows.file"
  }
}

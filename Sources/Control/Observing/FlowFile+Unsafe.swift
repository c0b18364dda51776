// SPDX-License-Identifier: Apache-2.0

import Dispatch
import FoundationEssentials
import Glibc
import Reports

/// A file of flows, one line of JSON each, which is rotated.
///
/// It is opened for each write, so somebody else may move it away. Sound: the kernel gets texts and
/// buffers that live for the call.
package struct FlowFile: Equatable, Sendable {
  /// A line that says how many records are missing there.
  private struct LostRecords: Encodable {
    let time: String
    let lost: UInt64
  }

  /// Where the disk is waited for.
  private static let queue = DispatchQueue(label: "weft.flows", qos: .utility)

  private let path: String
  private let lengthMax: Int
  private let keptCount: Int

  /// At `lengthMax` bytes it becomes `path.1`; `keptCount` such files stay.
  package init(path: String, lengthMax: Int, keptCount: Int) {
    self.path = path
    self.lengthMax = lengthMax
    self.keptCount = keptCount
  }

  /// Writes records behind a line for those that are `lost`, if any are; returns why it could not.
  func append(_ records: [FlowRecord], lost: UInt64, clock: ObservingClock) async -> String? {
    await withCheckedContinuation { continuation in
      Self.queue.async {
        let offset: UInt64 = clock.offset
        var lines: [Data] = records.compactMap {
          try? JSONCoding.compact($0.report(offset: offset))
        }
        let loss = LostRecords(time: FlowRecord.text(ofTime: clock.wall()), lost: lost)
        if lost > 0, let line = try? JSONCoding.compact(loss) { lines.insert(line, at: 0) }
        continuation.resume(returning: append(lines: lines))
      }
    }
  }

  /// Writes whole lines; returns why it could not.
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
        // No half of a line stays.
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

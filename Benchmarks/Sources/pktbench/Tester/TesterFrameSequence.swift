// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Dataplane
import SimulatedPorts
import Workloads

/// The sequence of frames that a sender repeats.
enum TesterFrameSequence: Equatable, Sendable {
  /// Numbered datagrams of these lengths.
  case sizes([Int])
  /// Simple IMIX: 64, 594 and 1518 bytes on the wire, in the ratio 7:4:1.
  case imix
  /// The frames of a capture file.
  case capture(path: String)

  /// The valid frame sizes, excluding the FCS.
  static let lengths: ClosedRange<Int> = Int(TESTER_LENGTH_MIN)...1514
  /// The maximum total bytes of a capture, which is held in memory.
  static let captureLengthMax: Int = 1 << 30

  private static let mix: [Int] = [60, 590, 60, 60, 590, 60, 1514, 60, 590, 60, 60, 590]

  /// Loads the frames into a tester whose destination is resolved. Returns their count.
  func install(at port: TesterPort, in run: ScenarioRun) throws -> Int {
    let lengths: [Int]
    switch self {
    case .capture(let path): return try Self.install(path, at: port, in: run)
    case .sizes(let sizes): lengths = sizes
    case .imix:
      lengths = Self.mix.map { min($0, port.lengthMax) }
      if lengths != Self.mix { run.report("IMIX ends at \(port.lengthMax) bytes, by the MTU") }
    }
    for length in lengths where length > port.lengthMax || !port.tester.addDatagram(length: length)
    {
      throw ScenarioError(
        .usage, "--size: \(length) exceeds the port's MTU; accepted: up to \(port.lengthMax)")
    }
    return lengths.count
  }

  /// Checks that a capture file is readable, before a port is taken over.
  func check() throws(ScenarioError) {
    guard case .capture(let path) = self else { return }
    do throws(PcapError) {
      var reader = try PcapReader(path: path)
      if try reader.next() != nil { return }
    } catch { throw ScenarioError(.file, "--pcap: \(error)") }
    throw ScenarioError(.file, "--pcap: \(path) has no frame")
  }

  private static func install(
    _ path: String, at port: TesterPort, in run: ScenarioRun
  ) throws -> Int {
    var (count, skipped, total): (Int, Int, Int) = (0, 0, 0)
    do {
      var reader = try PcapReader(path: path)
      while let record = try reader.next() {
        try run.check()
        let isTagged: Bool = record.bytes.dropFirst(12).starts(with: [0x81, 0])
        let length: Int = max(Int(record.originalLength), lengths.lowerBound)
        guard record.bytes.count >= 14, length <= port.lengthMax + (isTagged ? 4 : 0) else {
          skipped += 1
          continue
        }
        (count, total) = (count + 1, total + length)
        let padding: [UInt8] = Array(repeating: 0, count: length - record.bytes.count)
        guard total <= captureLengthMax, port.tester.add(captured: record.bytes + padding) else {
          throw ScenarioError(.file, "--pcap: \(path) is too large; accepted: 1 GiB of frames")
        }
      }
    } catch let error as PcapError { throw ScenarioError(.file, "--pcap: \(error)") }
    let reason: String = "longer than \(port.lengthMax) bytes, or without a header"
    guard count > 0 else { throw ScenarioError(.file, "--pcap: all frames are \(reason)") }
    if skipped > 0 { ScenarioRunner.logError("\(skipped) frames are left out: \(reason)") }
    return count
  }
}

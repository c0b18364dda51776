// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Foundation
import Reports

/// Where the frames of one run between two testers went.
struct RunFrameCounts: Codable, Equatable, Sendable {
  /// The frames of one direction: `sent` is the sum of the five counts after it.
  struct DirectionCounts: Codable, Equatable, Sendable {
    var sent: UInt64
    /// Intact, and each counted once.
    var received: UInt64
    var droppedBySender: UInt64
    var droppedByReceiver: UInt64
    var damaged: UInt64
    /// Those that left one port and never came to the other.
    var lost: UInt64
    var duplicates: UInt64
    /// Those that came after a later one of their flow.
    var reordered: UInt64

    enum CodingKeys: String, CodingKey {
      case sent, received, damaged, lost, duplicates, reordered
      case droppedBySender = "dropped_by_sender"
      case droppedByReceiver = "dropped_by_receiver"
    }

    /// A port counts the drops of all frames, so they explain no more than is missing.
    init(sent: UInt64, unsent: UInt64, _ tally: tester_tally) {
      var missing: UInt64 = sent - min(sent, tally.frames)
      func explained(by count: UInt64) -> UInt64 {
        let share: UInt64 = min(count, missing)
        missing -= share
        return share
      }
      (self.sent, received) = (sent, tally.frames)
      (duplicates, reordered) = (tally.duplicates, tally.reordered)
      damaged = explained(by: tally.damaged)
      droppedBySender = explained(by: unsent)
      droppedByReceiver = explained(by: tally.port_drops)
      lost = missing
    }
  }

  /// The other end.
  var peer: String
  /// The load that this end has sent, or received if it is no sender; how long that took.
  var frames: UInt64
  var bytes: UInt64
  var seconds: Double
  /// From the sender to the receiver, and back to it; through a loop, there is only `back`.
  var forth: DirectionCounts?
  var back: DirectionCounts?
  /// Microseconds, by percentile like `p99`.
  var roundTrip: [String: Double]?
  /// What the attached daemon has dropped meanwhile, of anybody's frames, by reason.
  var daemonDrops: [String: UInt64]?
  /// Why nobody can say where the frames went; nil in a valid run.
  var void: String?

  enum CodingKeys: String, CodingKey {
    case peer, frames, bytes, seconds, forth, back, void
    case roundTrip = "round_trip_microseconds"
    case daemonDrops = "weftd_drops"
  }

  /// Those that came to the end of their way; nil if nobody has counted.
  var arrived: UInt64? { (back ?? forth)?.received }

  /// Makes it void if more have arrived than were sent, which only frames without numbers can.
  mutating func checkSums() {
    for leg in [forth, back].compactMap(\.self) where leg.received > leg.sent {
      void = "\(leg.received) frames have arrived, and only \(leg.sent) were sent"
    }
  }

  /// For people; `verb` is what this end did.
  func text(verb: String) -> String {
    var head: String = "\(frames) frames \(verb) \(peer)"
    if seconds > 0, frames > 1 {
      // On a wire each has 24 bytes more: check sequence, preamble and gap.
      let megabits: [String] = [0, 24].map {
        digits((Double(bytes) + $0 * Double(frames)) * 8 / seconds / 1e6)
      }
      head +=
        String(format: " in %.2f s", seconds) + ": \(figure(Double(frames) / seconds)) frames/s,"
        + " \(megabits[0]) Mbit/s, \(megabits[1]) on a wire"
    }
    var lines: [String] = [head] + table
    if let roundTrip {
      let times: [String] = roundTrip.sorted { ($0.value, $0.key) < ($1.value, $1.key) }
        .map { "\($0.key) \(digits($0.value))" }
      lines.append("  round trip in µs: " + times.joined(separator: ", "))
    }
    if let daemonDrops {
      let drops: [String] = daemonDrops.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }
      lines.append("  weftd here has dropped: " + drops.joined(separator: ", "))
    }
    if let void { lines.append("  VOID: \(void)") }
    return lines.joined(separator: "\n")
  }

  private var table: [String] {
    guard forth != nil || back != nil else { return [] }
    let titles: [String] = [
      "SENT", "RECEIVED", "TX DROPS", "RX DROPS", "DAMAGED", "LOST", "TWICE", "REORDERED",
    ]
    var table = TextTable(columns: [("", .left)] + titles.map { ($0, .right) })
    for (name, leg) in [("forth", forth), (forth == nil ? "round" : "back", back)] {
      guard let leg else { continue }
      let counts: [UInt64] = [
        leg.sent, leg.received, leg.droppedBySender, leg.droppedByReceiver, leg.damaged, leg.lost,
        leg.duplicates, leg.reordered,
      ]
      table.append([name] + counts.map { "\($0)" })
    }
    return table.lines(indent: "  ")
  }
}

/// All that a tester has to say in the end; the whole of its result file.
struct TesterReport: Codable, Equatable, Sendable {
  /// All frames of the port, with ARP, the testers' messages and other people's.
  struct Counters: Codable, Equatable, Sendable {
    var sent: UInt64
    var received: UInt64
    var dropped: UInt64
  }

  var schema: Int = 1
  var port: String
  var counters: Counters
  var runs: [RunFrameCounts]

  init(_ port: TesterPort, runs: [RunFrameCounts]) {
    let state: tester_state = port.tester.read()
    (self.port, self.runs) = (port.title, runs)
    counters = Counters(
      sent: state.port_sent, received: state.port_received, dropped: state.port_drops)
  }

  /// Writes it to a file, or for `-` to standard output; else and besides, the port's counters.
  func write(json path: String?) throws(ScenarioError) {
    if path != "-" {
      print(
        "the port in all: \(counters.sent) frames sent, \(counters.received) received,"
          + " \(counters.dropped) dropped")
    }
    guard let path else { return }
    do {
      let text: String = try JSONCoding.pretty(self) + "\n"
      guard path != "-" else { return print(text, terminator: "") }
      try Data(text.utf8).write(to: URL(filePath: path), options: .atomic)
    } catch { throw ScenarioError(.cannotWrite, "--json: the results cannot be written: \(error)") }
  }
}

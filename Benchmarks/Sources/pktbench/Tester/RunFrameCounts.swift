// SPDX-License-Identifier: Apache-2.0

import APICore
import CLaboratory
import Foundation
import Workloads

/// The frame accounting of one run between two testers.
struct RunFrameCounts: Codable, Equatable, Sendable {
  /// The frames of one direction: `sent` is the sum of the five counts after it.
  struct DirectionCounts: Codable, Equatable, Sendable {
    var sent: UInt64
    /// Intact, and each counted once.
    var received: UInt64
    var droppedBySender: UInt64
    var droppedByReceiver: UInt64
    var damaged: UInt64
    /// Frames lost between the two ports.
    var lost: UInt64
    var duplicates: UInt64
    /// Frames that arrived out of order within their flow.
    var reordered: UInt64

    enum CodingKeys: String, CodingKey {
      case sent, received, damaged, lost, duplicates, reordered
      case droppedBySender = "dropped_by_sender"
      case droppedByReceiver = "dropped_by_receiver"
    }

    /// Port drop counters include unrelated traffic, so they are capped at the number of missing
    /// frames.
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

  /// The remote tester's address.
  var peer: String
  /// Test frames sent by a sender, or received by a receiver.
  var frames: UInt64
  var bytes: UInt64
  var seconds: Double
  /// The forward and return directions. With a plain loopback, only `back` is set.
  var forth: DirectionCounts?
  var back: DirectionCounts?
  /// Microseconds, by percentile like `p99`.
  var roundTrip: [String: Double]?
  /// The attached daemon's drops during the run, by reason, including unrelated traffic.
  var daemonDrops: [String: UInt64]?
  /// The reason why the run is invalid, or nil.
  var void: String?

  enum CodingKeys: String, CodingKey {
    case peer, frames, bytes, seconds, forth, back, void
    case roundTrip = "round_trip_microseconds"
    case daemonDrops = "weftd_drops"
  }

  /// Frames that reached their final destination, or nil if unknown.
  var arrived: UInt64? { (back ?? forth)?.received }

  /// Invalidates the run if more frames arrived than were sent, as can happen with replayed
  /// captures.
  mutating func checkSums() {
    for leg in [forth, back].compactMap(\.self) where leg.received > leg.sent {
      void = "\(leg.received) frames have arrived, and only \(leg.sent) were sent"
    }
  }

  /// Returns a human-readable summary. `verb` precedes the peer's address, as in "sent to".
  func text(verb: String) -> String {
    var head: String = "\(frames) frames \(verb) \(peer)"
    if seconds > 0, frames > 1 {
      // FCS, preamble and inter-frame gap add 24 bytes per frame on the wire.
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

/// The final results of a tester: the root of its JSON result file.
struct TesterReport: Codable, Equatable, Sendable {
  /// Port totals, including ARP, control messages and unrelated traffic.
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

  /// Prints the port counters and writes JSON to `path`, if given. For `-`, prints only the JSON.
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

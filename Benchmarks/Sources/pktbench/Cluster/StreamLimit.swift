// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// What held the rate of streams between two hosts down.
struct StreamLimit: Codable, Equatable, Sendable {
  enum Kind: String, Codable, Sendable {
    case worker, card, processor, path
  }

  var kind: Kind
  /// Nil for the path.
  var host: String?
  /// The finding with its evidence.
  var text: String
}

extension StreamLimit {
  /// The observations of one host.
  struct End {
    let host: String
    var rounds: [HostLoad]

    /// The median over the rounds, so that one disturbed second decides nothing.
    fileprivate subscript(figure: KeyPath<HostLoad, Double>) -> Double {
      SampleStatistics(rounds.map { $0[keyPath: figure] })?.median ?? 0
    }

    fileprivate func percent(_ figure: KeyPath<HostLoad, Double>) -> String {
      String(format: "%.0f %%", self[figure])
    }

    /// Frames queue up before the slower of two busy workers.
    fileprivate var strain: (Double, Double) {
      (self[\.workerWaitMilliseconds], self[\.workerPercent])
    }
  }

  /// A full card comes first, as no faster worker would help it. The path is found by elimination.
  init(sender: End, receiver: End, streams: Int) {
    let ends: [End] = [sender, receiver].sorted { $0.strain > $1.strain }
    var found: [StreamLimit] = [sender, receiver].compactMap(Self.card)
    found += ends.compactMap { Self.worker(of: $0, streams: streams) }
    found += ends.compactMap(Self.processor)
    self = found.first ?? Self.path(from: sender, to: receiver, streams: streams)
  }

  private static func card(of end: End) -> StreamLimit? {
    // Some hypervisors' cards exceed the speed that they report.
    let isFull: Bool = (90...105).contains(end[\.cardPercent])
    guard isFull || end[\.cardWaitMilliseconds] >= 1,
      let name = end.rounds.compactMap({ $0.card }).last
    else { return nil }
    let evidence: String =
      isFull
      ? "it runs at \(end.percent(\.cardPercent)) of its speed"
      : "frames wait \(digits(end[\.cardWaitMilliseconds])) ms for it or its qdisc"
    return StreamLimit(
      kind: .card, host: end.host,
      text: "The limit is the card \(name) of \(end.host): \(evidence).")
  }

  private static func worker(of end: End, streams: Int) -> StreamLimit? {
    // A worker that shares its core is full earlier. A wait alone may be the scheduler's delay.
    let hasBacklog: Bool = end[\.workerWaitMilliseconds] >= 2
    guard end[\.workerPercent] >= (hasBacklog ? 35 : 85) else { return nil }
    let advice: String =
      streams == 1
      ? "One stream stays on one worker."
      : String(format: "Workers in use: %.0f; see weft status -v.", max(1, end[\.workerCount]))
    return StreamLimit(
      kind: .worker, host: end.host,
      text: "The limit is a worker of \(end.host): it is \(end.percent(\.workerPercent)) busy, "
        + "and streams wait \(digits(end[\.workerWaitMilliseconds])) ms for it. \(advice)")
  }

  private static func processor(of end: End) -> StreamLimit? {
    guard end[\.threadPercent] >= 90 else { return nil }
    return StreamLimit(
      kind: .processor, host: end.host,
      text: "The limit is the processor of \(end.host): a thread of the streams needs a core "
        + "\(end.percent(\.threadPercent)) of the time, and all cores together are "
        + "\(end.percent(\.coresPercent)) busy.")
  }

  private static func path(from sender: End, to receiver: End, streams: Int) -> StreamLimit {
    let repeated = String(format: "%.0f", sender[\.retransmissionsPerSecond])
    let window: String = streams == 1 ? " Over a long distance, TCP's window limits a stream." : ""
    return StreamLimit(
      kind: .path,
      text: "The limit is the path: no card is full, and the workers are "
        + "\(sender.percent(\.workerPercent)) and \(receiver.percent(\.workerPercent)) busy. "
        + "TCP repeats \(repeated) segments a second.\(window)")
  }
}

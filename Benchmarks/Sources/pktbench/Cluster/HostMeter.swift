// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ForwardingAPI
import HostAPI
import HostNetwork
import StatusAPI
import Workloads

/// What one host has done during a round of `pktbench cluster`.
struct HostLoad: Codable, Equatable {
  var bytesPerSecond: Double = 0
  var retransmissionsPerSecond: Double = 0
  /// The workers that were at least 5 % busy.
  var workerCount: Double = 0
  /// The load of the busiest worker.
  var workerPercent: Double = 0
  /// The longest mean wait of streams for a worker.
  var workerWaitMilliseconds: Double = 0
  /// The fullest interface among those that carry the streams.
  var card: String?
  /// Its rate as a share of its speed; 0 if that is unknown.
  var cardPercent: Double = 0
  var cardWaitMilliseconds: Double = 0
  /// The load of all cores together.
  var coresPercent: Double = 0
  /// The share of the time in which the busiest thread of the streams ran or waited for a core.
  var threadPercent: Double = 0
}

/// Watches this host while its ends of some streams run.
final class HostMeter {
  private struct Counters {
    let time: UInt64 = Stopwatch.now
    let bytes: Double
    let retransmissions: Double
    let cardBytes: [String: Double]
    let cores: ProcessorTimes?
    let threads: ThreadTimes

    init(_ streams: TCPStreamEnds) {
      (bytes, retransmissions) = (streams.bytes, streams.retransmissions)
      cardBytes = CardCounters.bytes(isSent: streams.isSending)
      (cores, threads) = (ProcessorTimes.now(), ThreadTimes.own())
    }
  }

  let streams: TCPStreamEnds
  private let daemon: APIClient
  private let veths: Set<String>
  private var last: Counters

  init(_ streams: TCPStreamEnds, daemon: APIClient) throws {
    (self.streams, self.daemon, last) = (streams, daemon, Counters(streams))
    veths = Set(try SystemInfo().links.filter { $0.kind == "veth" }.map { $0.name })
  }

  /// Returns the load since the last call.
  func read() throws -> HostLoad {
    let now = Counters(streams)
    defer { last = now }
    let seconds: Double = Double(now.time - last.time) / 1e9
    let status: StatusReport = try daemon.call(API.status)
    let busy: [WorkerReport] = status.workers.filter { $0.loadPercent >= 5 }
    var load = HostLoad(
      bytesPerSecond: (now.bytes - last.bytes) / seconds,
      retransmissionsPerSecond: (now.retransmissions - last.retransmissions) / seconds,
      workerCount: Double(busy.count),
      workerPercent: status.workers.map { $0.loadPercent }.max() ?? 0,
      workerWaitMilliseconds: Self.longestWait(in: "bulk", of: status))
    if let before = last.cores, let spent = now.cores?.since(before) {
      load.coresPercent = 100 * spent.busySeconds / max(0.01, spent.busySeconds + spent.idleSeconds)
    }
    let threads: [Double] = now.threads.entries.map { entry in
      let before: ThreadTimes.Entry? = last.threads.entries.first { $0.thread == entry.thread }
      return entry.runnableSeconds - (before?.runnableSeconds ?? 0)
    }
    load.threadPercent = 100 * (threads.max() ?? 0) / seconds
    let inner = Set(status.ports.filter { $0.kind != .underlay }.map { $0.interface } + ["lo"])
    for (name, bytes) in now.cardBytes where !inner.contains(name) && !name.hasPrefix("weft") {
      let rate: Double = (bytes - last.cardBytes[name, default: bytes]) / seconds
      // The streams may be spread over the cards of a bond, or over several uplinks.
      if rate > load.bytesPerSecond / 10 { consider(card: name, rate: rate, status, for: &load) }
    }
    return load
  }

  /// Enters an interface into `load` unless a fuller one is there.
  private func consider(
    card name: String, rate: Double, _ status: StatusReport, for load: inout HostLoad
  ) {
    let percent: Double = CardCounters.speed(of: name).map { 100 * rate / $0 } ?? 0
    var wait: Double = 0
    if streams.isSending {
      wait = 1e3 * CardCounters.backlog(of: name) / rate
      // The workers also see the driver's ring. Behind a veth, they see the queues of the path.
      if !veths.contains(name) { wait = max(wait, Self.longestWait(in: "transmit", of: status)) }
    }
    guard (wait, percent) >= (load.cardWaitMilliseconds, load.cardPercent) else { return }
    (load.card, load.cardPercent, load.cardWaitMilliseconds) = (name, percent, wait)
  }

  /// Returns milliseconds.
  private static func longestWait(in queue: String, of status: StatusReport) -> Double {
    let waits: [UInt64] = status.workers.compactMap {
      $0.queues?.first { $0.name == queue }?.recentWaitMicroseconds
    }
    return Double(waits.max() ?? 0) / 1e3
  }
}

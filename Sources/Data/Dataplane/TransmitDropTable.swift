// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// A worker's `TransmitDrops` for all ports, by port number.
///
/// The counters of a queue would not do: a port without a client has no queue. The counts are never
/// reset, so a port subtracts those that it finds when it opens.
struct TransmitDropTable: Sendable {
  /// The uplinks have the highest port numbers.
  static var counterCount: Int { Int(PortIndex.uplinks.upperBound) &* TransmitDrops.Cause.count }

  let counters: CounterBlock

  /// Does nothing for a reason that is not the port's. Worker thread only.
  @inline(__always)
  func add(_ reason: DropReason, at port: PortIndex) {
    guard let cause = TransmitDrops.Cause(reason), let index: Int = index(of: cause, at: port)
    else {
      return
    }
    counters.add(1, to: index)
  }

  func count(of cause: TransmitDrops.Cause, at port: PortIndex) -> UInt64 {
    index(of: cause, at: port).map(counters.value(at:)) ?? 0
  }

  @inline(__always)
  private func index(of cause: TransmitDrops.Cause, at port: PortIndex) -> Int? {
    let index: Int = Int(port.number) &* TransmitDrops.Cause.count &+ cause.rawValue
    return index < counters.count ? index : nil
  }
}

extension StageResources {
  /// Drops a frame that its egress port cannot take.
  @inline(never)
  mutating func drop(_ frame: Frame, _ reason: DropReason, for port: PortIndex) {
    transmitDrops.add(reason, at: port)
    drop(frame, reason)
  }
}

extension WorkerPool {
  /// Returns the drops of all workers for a port number since an earlier result.
  func transmitDrops(at port: PortIndex, since start: TransmitDrops) -> TransmitDrops {
    let tables: [TransmitDropTable] = hosts.map(\.channels.transmitDrops)
    var drops = TransmitDrops()
    for cause in TransmitDrops.Cause.allCases {
      drops[cause] = tables.reduce(0) { $0 &+ $1.count(of: cause, at: port) } &- start[cause]
    }
    return drops
  }
}

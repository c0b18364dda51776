// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Telemetry

/// Measures what a worker has sent and the kernel still holds, and chooses each packet's socket.
///
/// A worker sends through two sockets of its own, one for the underlay and one for the access
/// ports. While such a socket has a backlog, its busiest destinations try a metering socket in
/// turn, and a destination whose frames wait there too keeps it. Times are in nanoseconds.
struct SendBacklogs: ~Copyable {
  /// The metering sockets, and then the worker's own.
  static var count: Int { MeteringSockets.count &+ 2 }

  static func ownSocket(isUnderlay: Bool) -> Int { MeteringSockets.count &+ (isUnderlay ? 0 : 1) }

  /// About what the kernel charges to a socket for a packet, besides its bytes.
  private static var packetOverhead: UInt64 { 768 }
  /// Sockets without a backlog are measured only after so many bytes.
  private static var measuredLength: UInt64 { 1 << 16 }
  private static var period: UInt64 { 1_000_000 }

  private struct Socket: BitwiseCopyable {
    var descriptor: CInt = -1
    var timer = BacklogTimer()
    /// The packets since the last measurement.
    var packetCount: UInt64 = 0
    var hasBacklog: Bool = false
    /// For the worker's own sockets: the bytes sent, and the destination of every 65,536th byte.
    var sentLength: UInt64 = 0
    var busyDestination: UInt32 = 0
  }

  private var sockets = [10 of Socket](repeating: Socket())
  /// Nil if nothing is measured, as for a VLAN uplink.
  private var leases: SocketLeases?
  private var destinations = MeteredDestinations()
  private var measuredAt: UInt64 = 0
  /// Whether the worker should call `measure`.
  private(set) var needsMeasuring: Bool = false

  /// Starts measuring. All sockets must outlive this value.
  mutating func start(_ shared: MeteringSockets, underlay: CInt, accessPorts: CInt) {
    leases = shared.leases
    for (index, descriptor) in (shared.descriptors + [underlay, accessPorts]).enumerated() {
      sockets[index].descriptor = descriptor
    }
  }

  /// Counts a packet. Returns the descriptor of its metering socket, if its destination has one.
  @inline(__always)
  mutating func recordSent(length: Int, isUnderlay: Bool, to destination: () -> UInt32) -> CInt? {
    guard let leases else { return nil }
    let charge: UInt64 = UInt64(truncatingIfNeeded: length) &+ Self.packetOverhead
    if !destinations.isEmpty, let socket = destinations.socket(for: destination()) {
      leases.recordSent(charge, on: socket)
      sockets[socket].packetCount &+= 1
      return sockets[socket].descriptor
    }
    let own: Int = Self.ownSocket(isUnderlay: isUnderlay)
    sockets[own].packetCount &+= 1
    sockets[own].sentLength &+= charge
    if sockets[own].sentLength % Self.measuredLength < charge {
      (sockets[own].busyDestination, needsMeasuring) = (destination(), true)
    }
    return nil
  }

  /// Reports the sockets' backlogs to `stage` and updates the leases, at most once per millisecond.
  @inline(never)
  mutating func measure(at now: UInt64, for stage: inout CongestionStage, counters: CounterBlock) {
    guard let leases, now &- measuredAt >= Self.period else { return }
    (measuredAt, needsMeasuring) = (now, false)
    for index in 0..<Self.count where sockets[index].packetCount > 0 || sockets[index].hasBacklog {
      let isOwn: Bool = index >= MeteringSockets.count
      let sample: QueueSample = sockets[index].timer.sample(
        sent: isOwn ? sockets[index].sentLength : leases.sentLength(of: index),
        unsent: UInt64(clinux_unsent_length(sockets[index].descriptor)), at: now)
      counters.add(wait: sample.wait, packetCount: sockets[index].packetCount, in: .transmit)
      (sockets[index].packetCount, sockets[index].hasBacklog) = (0, sample.length >= 1 << 14)
      if sockets[index].hasBacklog { needsMeasuring = true }
      stage.record(sample, of: index, at: now)
      // Fast traffic in the same socket hides a slow destination's wait, but not its bytes.
      guard sample.wait > QueueController.target || isOwn && sample.length > 1 << 20 else {
        continue
      }
      if isOwn {
        leaseSocket(to: sockets[index].busyDestination, leases, at: now)
        sockets[index].busyDestination = 0
      } else {
        leases.lease(index, to: destinations.holders[index], for: SocketLeases.termMax, at: now)
      }
    }
    for index in 0..<MeteringSockets.count {
      destinations.holders[index] = leases.holder(of: index, at: now)
    }
    stage.destinations = destinations
    if !destinations.isEmpty { needsMeasuring = true }
  }

  private mutating func leaseSocket(to destination: UInt32, _ leases: SocketLeases, at now: UInt64)
  {
    guard destination != 0 else { return }
    for index in 0..<MeteringSockets.count where leases.holder(of: index, at: now) == destination {
      return
    }
    for index in 0..<MeteringSockets.count
    where leases.holder(of: index, at: now) == 0
      && clinux_unsent_length(sockets[index].descriptor) == 0
    {
      sockets[index].timer = BacklogTimer()
      return leases.lease(index, to: destination, for: QueueController.interval, at: now)
    }
  }
}

/// Derives the wait in a FIFO from its length, by following one byte at a time from tail to head.
struct BacklogTimer: BitwiseCopyable {
  /// The followed byte's number, the time at which it was the last, and its wait so far.
  private var position: UInt64 = 0
  private var start: UInt64 = 0
  private var age: UInt64 = 0
  /// The wait of the byte that was followed before.
  private var previousWait: UInt64 = 0
  private var sentAtLastSample: UInt64 = 0

  /// `sent` is the total of the bytes that have entered the queue.
  mutating func sample(sent: UInt64, unsent: UInt64, at now: UInt64) -> QueueSample {
    if unsent == 0 {
      self = BacklogTimer()
    } else if position == 0 || sent >= position &+ unsent {
      // Unless older bytes are left, the queue may have been empty since the last sample.
      if position != 0, unsent > sent &- sentAtLastSample { age = now &- start }
      (previousWait, position, start, age) = (age, sent, now, 0)
    } else {
      age = now &- start
    }
    sentAtLastSample = sent
    return QueueSample(wait: max(previousWait, age), length: unsent)
  }
}

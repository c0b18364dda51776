// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables
internal import Telemetry
internal import Wire

/// Tells the control plane which groups the local ports join and leave (RFC 4541).
struct GroupSnooper: ~Copyable {
  /// A port's share of events in each `WaitTime.verdict`.
  private static var eventCountMax: UInt16 { 1024 }

  private var ring: ProducerRing<GroupEvent>
  /// Signalled after new events; -1 in tests that poll the ring.
  private let eventFD: CInt
  private var periodStartTicks: UInt64 = 0
  /// The events of this period, by port.
  private var eventCounts = [2048 of UInt16](repeating: 0)
  private var unpublishedCount: Int = 0

  init(ring: consuming ProducerRing<GroupEvent>, eventFD: CInt) {
    self.ring = ring
    self.eventFD = eventFD
  }

  /// Reads a `FloodKind.report`. Returns false if it is malformed.
  @inline(never)
  mutating func read(
    _ frame: Frame, from port: PortIndex, at ticks: UInt64, _ io: inout StageResources
  ) -> Bool {
    guard !frame.isChained else {
      record(.overflow, at: port, ticks: ticks, &io)
      return true
    }
    let bytes: Span<UInt8> = io.memory.bytes(of: frame)
    var found: GroupReportReader?
    if bytes.loadUInt16(at: 12) == 0x0800 {
      found = GroupReportReader(ipv4: bytes, at: EthernetHeader.length)
    } else if let packet = IPv6HeaderChain(bytes, at: EthernetHeader.length) {
      found = GroupReportReader(packet, in: bytes)
    }
    guard var reader: GroupReportReader = found else { return false }
    while let record = reader.next(in: bytes) {
      guard record.group.isSnoopedGroup else { continue }
      append(GroupEvent(record.isJoin ? .joined : .left, at: port, group: record.group), at: ticks)
    }
    publish(io.counters)
    return true
  }

  @inline(never)
  mutating func record(
    _ kind: GroupEvent.Kind, at port: PortIndex, ticks: UInt64, _ io: inout StageResources
  ) {
    append(GroupEvent(kind, at: port), at: ticks)
    publish(io.counters)
  }

  private mutating func append(_ event: GroupEvent, at ticks: UInt64) {
    if ticks &- periodStartTicks >= WaitTime.verdict {
      periodStartTicks = ticks
      eventCounts = .init(repeating: 0)
    }
    let place = Int(event.port.number & 2047)
    guard eventCounts[place] <= Self.eventCountMax else { return }
    eventCounts[place] &+= 1
    var event: GroupEvent = event
    if eventCounts[place] > Self.eventCountMax { event = GroupEvent(.overflow, at: event.port) }
    // The last free entry reports the loss of those that follow.
    if ring.refreshedFreeCount() == 1 { event = GroupEvent(.lost, at: event.port) }
    if ring.append(event) { unpublishedCount &+= 1 }
  }

  private mutating func publish(_ counters: CounterBlock) {
    guard unpublishedCount > 0 else { return }
    ring.publish()
    counters.add(unpublishedCount, .learnEvents)
    unpublishedCount = 0
    if eventFD >= 0 { signal(eventFD) }
  }
}

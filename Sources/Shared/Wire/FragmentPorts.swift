// SPDX-License-Identifier: Apache-2.0

/// Remembers the ports of first fragments, so that all fragments get the hash of their flow.
///
/// Otherwise a flow's fragmented and unfragmented packets would take different ECMP paths and
/// receive queues, and overtake each other. Must match `bpf/flow_hash.h`.
public struct FragmentPorts: ~Copyable {
  /// A hash that identifies the packet in the high half, and its ports in the low half.
  private var entries = [1024 of UInt64](repeating: 0)

  public init() {}

  /// Returns the `flowHash` that the frame's packet would have without fragmentation. The ports
  /// count as 0 if the first fragment has not been seen.
  public mutating func flowHash(_ frame: Span<UInt8>) -> UInt32 {
    guard var flow = FlowHashInput(frame) else { return 0 }
    guard flow.ports == 0 else { return flow.hash }
    let packet: Span<UInt8> = frame.extracting(droppingFirst: EthernetLayout.length)
    let (identification, isFirst, payload): (UInt32, Bool, Int)
    if flow.etherType == .ipv4, let header = IPv4Header(packet), header.isFragment {
      identification = UInt32(packet.loadUInt16(at: 4))
      isFirst = packet.loadUInt16(at: IPv4Layout.flagsAndOffset) & IPv4Layout.offsetMask == 0
      payload = header.headerLength
    } else if flow.etherType == .ipv6, flow.protocolNumber == 44, packet.count >= 48 {
      flow.protocolNumber = packet[40]
      identification = packet.loadUInt32(at: 44)
      isFirst = packet.loadUInt16(at: 42) >> 3 == 0
      payload = 48
    } else {
      return flow.hash
    }
    let key = UInt64(flow.hash ^ identification)
    let slot: Int = Int(key) % entries.count
    if isFirst {
      flow.addPorts(packet.extracting(droppingFirst: payload))
      entries[slot] = key << 32 | UInt64(flow.ports)
    } else if entries[slot] >> 32 == key {
      flow.ports = UInt32(truncatingIfNeeded: entries[slot])
    }
    return flow.hash
  }
}

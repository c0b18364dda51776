// SPDX-License-Identifier: Apache-2.0

public import Inet

extension FrameBuilder {
  /// Returns a builder of frames to an IPv4 group.
  public func addressing(group: IPv4Address) -> FrameBuilder {
    var builder = self
    builder.destination = group
    builder.destinationMAC = MACAddress(bits: 0x0100_5E00_0000 | UInt64(group.bits & 0x7F_FFFF))
    return builder
  }

  /// A frame with an IGMP message, whose checksum this fills in.
  public func igmp(_ message: [UInt8]) -> [UInt8] {
    var builder = addressing(group: IPv4Address(bits: 0xE000_0016))
    (builder.timeToLive, builder.options) = (1, [0x94, 4, 0, 0])
    var bytes = message
    bytes.replaceSubrange(2..<4, with: octets(internetChecksum(message)))
    return builder.ipv4(protocolNumber: 2, payload: bytes)
  }

  /// An IGMPv3 report that joins or leaves groups.
  public func report(_ groups: [IPv4Address], joins: Bool = true) -> [UInt8] {
    igmp(
      [0x22, 0, 0, 0, 0, 0] + octets(UInt16(groups.count))
        + groups.flatMap { [joins ? 4 : 3, 0, 0, 0] + octets($0.bits) })
  }
}

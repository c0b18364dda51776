// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

// IPv6 connection tracking. Addresses are mapped to 32 bits (`ConntrackTable.shorten`) to reuse the
// IPv4 logic, and neighbour discovery replaces ARP.
extension Conntrack {
  /// The IPv6 variant of `pass`.
  @inline(never)
  func passIPv6(_ frame: Frame, _ memory: inout FrameMemory, isFlooded: Bool) -> Verdict? {
    let start: Int = EthernetHeader.length
    guard let prefix: ContainerIPv6Prefix = tables.prefix,
      let packet = IPv6HeaderChain(memory.bytes(of: frame), at: start)
    else { return evaluateStateless(nil) }
    if let message = NDPMessage(packet, in: memory.bytes(of: frame)) {
      return direction == .egress ? answer(message, in: packet, frame, prefix, &memory) : nil
    }
    if isExempt(GroupMessage(packet, in: memory.bytes(of: frame))) { return nil }
    guard var ends = ends(of: packet, in: memory.bytes(of: frame), at: start, prefix) else {
      return evaluateStateless(nil)
    }
    let codepoint = UInt8(memory.bytes(of: frame).loadUInt16(at: start) >> 6 & 63)
    let key: ConnectionKey = key(from: ends.source, to: ends.destination, ends.transport)
    let isPeerKnown: Bool = key.remote.address != ConntrackTable.unknown
    if !ends.isLater, !isPeerKnown || key.local.address == ConntrackTable.unknown {
      if ends.isError, let about = translateError(frame, &memory) { return turn(about) }
      // There is no entry. Check the policy first, so that denied packets allocate no alias.
      let receiver: MACAddress = memory.bytes(of: frame).loadMACAddress(at: 0)
      let isAlone: Bool = receiver.isMulticast || ends.isICMP && key.ports >> 32 == 0
      let target: Int =
        direction == .egress && !isAlone ? tables.target(of: key, sentTo: receiver) : 0
      let peer: IPv6Address = direction == .egress ? packet.destination : packet.source
      let rule: UInt16 =
        target > 1 ? 0 : tables.refusal(ofIPv6: key, with: peer, direction, at: port)
      if rule != 0 {
        if !isAlone { _ = refuse(key, direction, by: rule) }
        return .refuse(by: rule)
      }
      let asksReturn: Bool = direction == .ingress && codepoint == FilterTables.returnCodepoint
      guard !isAlone || ends.hasMore, tables.isFiltered(port) || asksReturn || target != 0 else {
        return receiver == FilterTables.frontendMAC ? .drop(.noReplica) : nil
      }
      guard enterAliases(of: packet, prefix),
        let known = self.ends(of: packet, in: memory.bytes(of: frame), at: start, prefix)
      else { return .drop(.connectionTableFull) }
      ends = known
    }
    return pass(frame, ends, codepoint: codepoint, &memory, isFlooded: isFlooded)
  }

  /// Parses the IPv4 or IPv6 flow tuple at `start`, according to the frame's EtherType.
  func ends(in bytes: Span<UInt8>, at start: Int, isQuoted: Bool = false) -> FlowTuple? {
    guard bytes.loadUInt16(at: 12) == 0x86DD else {
      return FlowTuple(bytes, at: start, isQuoted: isQuoted)
    }
    guard let prefix: ContainerIPv6Prefix = tables.prefix,
      let packet = IPv6HeaderChain(bytes, at: start)
    else { return nil }
    return ends(of: packet, in: bytes, at: start, prefix, isQuoted: isQuoted)
  }

  private func ends(
    of packet: IPv6HeaderChain, in bytes: Span<UInt8>, at start: Int, _ prefix: ContainerIPv6Prefix,
    isQuoted: Bool = false
  ) -> FlowTuple? {
    let source: IPv4Address = connections.shorten(packet.source, prefix)
    let destination: IPv4Address = connections.shorten(packet.destination, prefix)
    return FlowTuple(packet, in: bytes, at: start, as: (source, destination), isQuoted: isQuoted)
  }

  /// Allocates 32-bit aliases for both addresses. Returns false if the sender's quota is exhausted.
  private func enterAliases(of packet: IPv6HeaderChain, _ prefix: ContainerIPv6Prefix) -> Bool {
    let opener: IPv4Address =
      prefix.embedded(in: packet.source) ?? ConntrackTable.opener(at: packet.source)
    let holder: ConntrackQuotas.ChargedAccounts =
      direction == .egress
      ? .init(openedAt: port) : .init(acceptedAt: port, from: opener, seed: connections.seed)
    return connections.shares.hasRoom(for: holder)
      && connections.shorten(packet.source, prefix, for: holder) != nil
      && connections.shorten(packet.destination, prefix, for: holder) != nil
  }

  /// Returns the address under which the key's remote end is charged for quotas.
  @inline(never)
  func opener(of key: ConnectionKey) -> IPv4Address {
    guard key.remote.address.bits >= ConntrackTable.aliasBase, let end = expand(key.remote) else {
      return key.remote.address
    }
    return ConntrackTable.opener(at: end.address)
  }

  /// Converts a shortened address back to IPv6. Returns nil if its alias has expired.
  func expand(_ end: SocketAddress) -> (address: IPv6Address, port: UInt16)? {
    guard let prefix: ContainerIPv6Prefix = tables.prefix,
      let address: IPv6Address = connections.expand(end.address, prefix)
    else { return nil }
    return (address, end.port)
  }

  /// Rewrites a neighbour solicitation for a service frontend into the advertisement (RFC 4861,
  /// section 7.2.4).
  private func answer(
    _ message: NDPMessage, in packet: IPv6HeaderChain, _ frame: Frame,
    _ prefix: ContainerIPv6Prefix,
    _ memory: inout FrameMemory
  ) -> Verdict? {
    guard message.isSolicitation, packet.source != .unspecified,
      let sought: IPv4Address = prefix.embedded(in: message.target),
      tables.target(SocketAddress(sought, port: 0), transport: 0) != 0
    else { return nil }
    let asker: MACAddress = memory.bytes(of: frame).loadMACAddress(at: 6)
    var bytes = memory.mutableBytes(at: frame.address, length: Int(frame.headLength))
    NDPMessage.advertise(
      message.target, at: FilterTables.frontendMAC, to: (packet.source, asker), into: &bytes)
    return .forward(Location(port))
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

// Connection lookup and address translation for individual frames.
extension Conntrack {
  /// Applies connection tracking, policy and NAT to a frame. Returns nil to forward it by its
  /// (possibly rewritten) destination MAC.
  @inline(never)
  func pass(_ frame: Frame, _ memory: inout FrameMemory, isFlooded: Bool = false) -> Verdict? {
    let type = memory.bytes(of: frame).loadUInt16(at: 12)
    if type == 0x0806 { return direction == .egress ? answerARP(frame, &memory) : nil }
    guard type == 0x0800, let ends = FlowTuple(memory.bytes(of: frame), at: EthernetHeader.length)
    else {
      return type == 0x86DD
        ? passIPv6(frame, &memory, isFlooded: isFlooded) : evaluateStateless(nil)
    }
    let codepoint: UInt8 = memory.bytes(of: frame)[ends.start &+ 1] >> 2
    return pass(frame, ends, codepoint: codepoint, &memory, isFlooded: isFlooded)
  }

  /// Filters a packet whose flow tuple and DSCP are already parsed.
  @inline(__always)
  func pass(
    _ frame: Frame, _ ends: FlowTuple, codepoint: UInt8, _ memory: inout FrameMemory,
    isFlooded: Bool
  ) -> Verdict? {
    let receiver = memory.bytes(of: frame).loadMACAddress(at: 0)
    let key = key(from: ends.source, to: ends.destination, ends.transport)
    // Keys do not include the port, so a lookup would find another container's entry.
    if isFlooded, !receiver.isMulticast, tables.belongsToOtherMAC(port, of: receiver) {
      return evaluateStateless(ends.isLater ? nil : key)
    }
    if ends.isLater {
      guard let first = connections.find(fragmentKey(of: ends), direction) else {
        return receiver == FilterTables.frontendMAC ? .drop(.noReplica) : evaluateStateless(nil)
      }
      if !ends.hasMore, !isFlooded { connections.remove(first) }
      return translate(frame, ends, by: first, &memory)
    }
    if ends.isError, let about = translateError(frame, &memory) { return turn(about) }

    let isNoEcho = ends.isICMP && key.ports >> 32 == 0
    guard !receiver.isMulticast, !isNoEcho || receiver == FilterTables.frontendMAC else {
      if !ends.isIPv6, isExempt(GroupMessage(ipv4: memory.bytes(of: frame), at: ends.start)) {
        return nil
      }
      let verdict = evaluateStateless(key)
      if verdict == nil, ends.hasMore, tables.isFiltered(port) { expectFragments(ends, as: nil) }
      return verdict
    }
    let hop = MACPair(
      sender: memory.bytes(of: frame).loadMACAddress(at: 6), receiver: receiver,
      asksReturn: direction == .ingress && codepoint == FilterTables.returnCodepoint)
    switch decide(ends, hop) {
    case .untracked: return nil
    case .ended(let verdict): return verdict
    case .admitted(let connection):
      // In a hairpin connection, the same container sends both directions.
      let isAnswer = connection.has(Flag.hairpin) && !connection.has(Flag.openedHere)
      let marks = Mark.of(tcpFlags: ends.tcpFlags, isAnswer ? .ingress : direction)
      connections.mark(connection.slot, marks)
      if ends.hasMore { expectFragments(ends, as: connection) }
      return translate(frame, ends, by: connection, &memory)
    }
  }

  /// Returns whether a message bypasses policies. Like ARP, answering membership queries only keeps
  /// a container reachable.
  func isExempt(_ message: GroupMessage?) -> Bool {
    message == (direction == .ingress ? .query : .report)
  }

  /// Evaluates the policy statelessly, for a packet without a connection.
  func evaluateStateless(_ key: ConnectionKey?) -> Verdict? {
    let rule = tables.refusal(of: key, direction, at: port)
    return rule == 0 ? nil : .refuse(by: rule)
  }

  func turn(_ connection: ConntrackEntry) -> Verdict? {
    connection.has(Flag.hairpin) ? .forward(Location(port)) : nil
  }

  private func translate(
    _ frame: Frame, _ ends: FlowTuple, by connection: ConntrackEntry, _ memory: inout FrameMemory
  ) -> Verdict? {
    guard connection.has(Flag.translated) else { return nil }
    let unfinished = direction == .ingress ? partialChecksum(of: frame, &memory) : nil
    let new = direction == .egress ? connection.translation : connection.translation.reversed
    var bytes = memory.mutableBytes(at: frame.address, length: Int(frame.headLength))
    var change: UInt64 = UInt64(~ends.source.address.bits) &+ UInt64(new.local.address.bits)
    if !ends.isIPv6 {
      ends.rewrite(&bytes, source: new.local, destination: new.remote)
    } else if let source = expand(new.local), let destination = expand(new.remote) {
      change = ends.rewrite(ipv6: &bytes, source: source, destination: destination)
    } else {
      return .drop(.noReplica)
    }
    if let unfinished {
      // Keep the checksum partial: later stages use that to recognise packets they may segment.
      let sum = InternetChecksum.fold(UInt64(unfinished.pseudoSum) &+ change)
      bytes.store(sum, at: unfinished.place)
    }
    if direction == .egress { bytes.store(connection.receiver, at: 0) }
    if connection.has(Flag.hairpin) { bytes.store(FilterTables.frontendMAC, at: 6) }
    return turn(connection)
  }

  /// Returns nil if the checksum is already valid, even if it looks partial.
  private func partialChecksum(
    of frame: Frame, _ memory: inout FrameMemory
  ) -> PartialChecksum? {
    guard memory.mayBePartial(frame) else { return nil }
    let found = PartialChecksum(memory.bytes(of: frame), frameLength: Int(frame.length))
    return memory.finishChecksum(of: frame) ? found : nil
  }

  /// Translates an ICMP error and its quoted packet (RFC 5508, section 4.2). Returns the related
  /// allowed connection, or nil with the frame unchanged.
  func translateError(_ frame: Frame, _ memory: inout FrameMemory) -> ConntrackEntry? {
    guard let ends = ends(in: memory.bytes(of: frame), at: EthernetHeader.length), ends.isError,
      let quoted = self.ends(in: memory.bytes(of: frame), at: ends.payload &+ 8, isQuoted: true),
      quoted.source.address == ends.destination.address,
      let about = connections.find(
        key(from: quoted.destination, to: quoted.source, quoted.transport), direction,
        from: memory.bytes(of: frame).loadMACAddress(at: 6)),
      admits(about)
    else { return nil }
    guard about.has(Flag.translated) else { return about }
    _ = translate(frame, ends, by: about, &memory)
    let new = direction == .egress ? about.translation : about.translation.reversed
    var bytes = memory.mutableBytes(at: frame.address, length: Int(frame.headLength))
    if !ends.isIPv6 {
      quoted.rewrite(&bytes, source: new.remote, destination: new.local, within: ends)
    } else if let source = expand(new.remote), let destination = expand(new.local) {
      quoted.rewrite(ipv6: &bytes, source: source, destination: destination, within: ends)
    }
    return about
  }

  // MARK: Fragments

  private func fragmentKey(of ends: FlowTuple) -> ConnectionKey {
    let number = UInt16(truncatingIfNeeded: ends.identification)
    let rest: UInt16 =
      ends.isIPv6 ? UInt16(ends.identification >> 16) : 0x100 | UInt16(ends.transport)
    return key(
      from: SocketAddress(ends.source.address, port: number),
      to: SocketAddress(ends.destination.address, port: rest),
      ends.isIPv6 ? IPv6ConntrackProtocol.fragments : ConnectionKey.fragments)
  }

  /// Adds an entry so that later fragments, which have no ports, are treated like the first.
  private func expectFragments(_ ends: FlowTuple, as first: ConntrackEntry?) {
    let key = fragmentKey(of: ends)
    if let old = connections.find(key, direction) { connections.remove(old) }
    guard let holder = holder(of: key) else { return }
    let flags = (first?.flags ?? 0) & (Flag.translated | Flag.hairpin) | Flag.passes(direction)
    _ = connections.insert(
      ConntrackEntry(
        key, as: first?.translation ?? key, flags: flags,
        receiver: first?.receiver ?? MACAddress(bits: 0)), for: holder)
  }

  // MARK: ARP

  /// Rewrites an ARP request for a service frontend into the reply (RFC 826).
  private func answerARP(_ frame: Frame, _ memory: inout FrameMemory) -> Verdict? {
    guard frame.length >= 42 else { return nil }
    var bytes = memory.mutableBytes(at: frame.address, length: 42)
    let asker = bytes.span.loadMACAddress(at: 22)
    let (own, sought) = (bytes.span.loadIPv4Address(at: 28), bytes.span.loadIPv4Address(at: 38))
    guard bytes.span.loadUInt64(at: 14) == 0x0001_0800_0604_0001, own != sought,
      tables.target(SocketAddress(sought, port: 0), transport: 0) != 0
    else { return nil }
    bytes.store(asker, at: 0)
    bytes.store(FilterTables.frontendMAC, at: 6)
    bytes.store(UInt16(2), at: 20)
    bytes.store(FilterTables.frontendMAC, at: 22)
    bytes.store(sought, at: 28)
    bytes.store(asker, at: 32)
    bytes.store(own, at: 38)
    return .forward(Location(port))
  }
}

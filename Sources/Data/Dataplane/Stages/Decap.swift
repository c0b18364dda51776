// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// Decapsulates packets received from the underlay.
///
/// Validates the outer headers, identifies the endpoint by source address and VNI, and advances to
/// the inner frame. The source port and the UDP checksum are ignored, as RFC 7348 permits.
///
/// On the mesh's UDP port, the VNI holds the short IDs of the source and destination peers. Sleeve
/// datagrams and ESP packets are only classified here, and then go to `DecryptStage`. Decrypted ESP
/// continues as mesh VXLAN, and `SleeveUnpackStage` extracts sleeve records.
public enum DecapStage {
  /// Decapsulates a batch received from the underlay.
  @inline(__always)
  public static func process(
    _ batch: inout Batch, memory: borrowing FrameMemory, snapshot: ForwardingSnapshot
  ) {
    guard batch.count == 1 else { return processSeveral(&batch, memory, snapshot) }
    let overlays = DecapSnapshotView(snapshot)
    if let opened = plain(batch.frames[0], in: memory) {
      enter(opened, &batch, 0, memory, overlays)
    } else {
      openAny(&batch, 0, memory, overlays)
    }
  }

  @inline(never)
  private static func processSeveral(
    _ batch: inout Batch, _ memory: borrowing FrameMemory, _ snapshot: ForwardingSnapshot
  ) {
    if snapshot.meshPort != 0, processESP(&batch, memory, snapshot) { return }
    let overlays = DecapSnapshotView(snapshot)
    // Consecutive packets usually share source, VNI and port, so cache the last origin.
    var (lastKey, lastPort, lastOrigin): (UInt64, UInt16, UInt32) = (0, 0, 0)
    for row in batch.rows {
      guard let opened = plain(batch.frames[row], in: memory) else {
        openAny(&batch, row, memory, overlays)
        continue
      }
      let key = SnapshotTableKey.source(IPv4Address(bits: opened.source.digest), opened.network)
      if key == lastKey, opened.destinationPort == lastPort {
        batch.frames[row].address &+= UInt32(truncatingIfNeeded: opened.innerOffset)
        batch.frames[row].length = UInt32(truncatingIfNeeded: opened.innerLength)
        (batch.origins[row], batch.networks[row]) = (lastOrigin, opened.network)
        batch.senders[address: row] = opened.source
        continue
      }
      enter(opened, &batch, row, memory, overlays)
      // Do not cache a possible heartbeat (zero MACs), since only heartbeats may come from unknown
      // addresses.
      guard batch.verdicts[row] == .undecided,
        memory.word(of: batch.frames[row], at: 4) != 0
      else { continue }
      (lastKey, lastPort, lastOrigin) = (key, opened.destinationPort, batch.origins[row])
    }
  }

  /// Classifies a batch that starts with an ESP packet. Returns false, doing nothing, for others.
  @inline(never)
  private static func processESP(
    _ batch: inout Batch, _ memory: borrowing FrameMemory, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    for row in batch.rows {
      if !isMarked(batch.frames[row], in: memory), enterPlainESP(&batch, row, memory) { continue }
      guard row > 0 else { return false }
      openAny(&batch, row, memory, DecapSnapshotView(snapshot))
    }
    return true
  }

  /// Fast path for valid single-buffer VXLAN over IPv4 without options or ECN marks. Returns nil
  /// for anything else.
  @inline(__always)
  private static func plain(_ frame: Frame, in memory: borrowing FrameMemory) -> ParsedVXLAN? {
    let least = UInt32(VXLANTemplate.length + EthernetHeader.length)
    guard frame.length &- least <= Frame.singleBufferLengthMax &- least,
      !isMarked(frame, in: memory)
    else { return nil }
    return ParsedVXLAN(
      memory.leadingWords(of: frame), vxlan: memory.word(of: frame, at: VXLANTemplate.length - 8),
      frameLength: Int(frame.length))
  }

  /// Slow path that parses any packet and assigns precise drop reasons.
  @inline(never)
  private static func openAny(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory, _ overlays: DecapSnapshotView
  ) {
    guard !memory.isIPv6(batch.frames[row]) else { return openIPv6(&batch, row, memory, overlays) }
    recordMark(&batch, row, memory)
    guard !enterPlainESP(&batch, row, memory), !enterSleeve(&batch, row, memory, overlays)
    else { return }
    let opening: VXLANParseResult = parseVXLAN(batch.frames[row], in: memory)
    if case .rejected(.notUDP) = opening {
      return enter(parseESP(memory.bytes(of: batch.frames[row])), &batch, row)
    }
    enter(opening, &batch, row, memory, overlays)
  }

  /// Parses a packet with an outer IPv6 header.
  @inline(never)
  private static func openIPv6(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory, _ overlays: DecapSnapshotView
  ) {
    let frame: Frame = batch.frames[row]
    let head: Span<UInt8> = memory.bytes(of: frame)
    guard let packet = ParsedIPv6(head, frameLength: Int(frame.length)) else {
      batch.verdicts[row] = .drop(.outerMalformed)
      return
    }
    recordMark(packet.trafficClass, &batch, row)
    if packet.nextHeader == IPProtocol.esp { return enter(packet.security(head), &batch, row) }
    guard !enterSleeve(packet.datagram(head), &batch, row, memory, overlays) else { return }
    enter(packet.vxlan(head), &batch, row, memory, overlays)
  }

  @inline(__always)
  private static func enter(
    _ opening: VXLANParseResult, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ overlays: DecapSnapshotView
  ) {
    switch opening {
    case .rejected(let rejection): batch.verdicts[row] = .drop(reason(for: rejection))
    case .opened(let opened):
      guard hasPieces(batch.frames[row], from: opened.innerOffset, length: opened.innerLength)
      else {
        batch.verdicts[row] = .drop(.outerMalformed)
        return
      }
      enter(opened, &batch, row, memory, overlays)
    }
  }

  /// Parses a possibly chained VXLAN packet. IP options are unsupported in chained packets.
  private static func parseVXLAN(
    _ frame: Frame, in memory: borrowing FrameMemory
  ) -> VXLANParseResult {
    guard frame.isChained else { return Wire.parseVXLAN(memory.bytes(of: frame)) }
    let opened = ParsedVXLAN(
      memory.leadingWords(of: frame), vxlan: memory.word(of: frame, at: VXLANTemplate.length - 8),
      frameLength: Int(frame.length))
    return opened.map { .opened($0) } ?? Wire.parseVXLAN(memory.bytes(of: frame))
  }

  /// Returns whether trimming a frame to this range keeps all its buffers.
  ///
  /// Trimming off a buffer would leak its chunk, and valid multi-buffer frames have no padding.
  static func hasPieces(_ frame: Frame, from offset: Int, length: Int) -> Bool {
    let rest = Frame(
      address: frame.address &+ UInt32(truncatingIfNeeded: offset),
      length: UInt32(truncatingIfNeeded: length))
    return rest.pieceCount == frame.pieceCount
  }

  /// Advances to the inner frame if the sender is known.
  @inline(__always)
  private static func enter(
    _ opened: ParsedVXLAN, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ overlays: DecapSnapshotView
  ) {
    guard !overlays.mayHave(opened.destinationPort) else {
      return enterByPort(OuterHeaderFields(opened), &batch, row, memory, overlays)
    }
    enterFromEndpoint(OuterHeaderFields(opened), &batch, row, memory, overlays.snapshot)
  }

  /// Dispatches a packet whose UDP port may be one of the mesh's.
  @inline(never)
  private static func enterByPort(
    _ opened: OuterHeaderFields, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ overlays: DecapSnapshotView
  ) {
    if opened.destinationPort == overlays.meshPort {
      enterFromMesh(opened, &batch, row, memory, overlays.snapshot)
    } else if !enterSleeve(&batch, row, memory, overlays) {
      enterFromEndpoint(opened, &batch, row, memory, overlays.snapshot)
    }
  }

  @inline(__always)
  private static func enterFromEndpoint(
    _ opened: OuterHeaderFields, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) {
    let sources = snapshot.sources
    let key = SnapshotTableKey.source(opened.source, opened.network, seed: sources.seed)
    let value = sources.probe(from: sources.home(of: key), for: key)
    guard value != PagedTableReader.missing else {
      return enterFromUnknownSender(opened, &batch, row, memory, snapshot)
    }
    batch.frames[row].address &+= opened.innerOffset
    batch.frames[row].length = opened.innerLength
    batch.origins[row] = Location(EndpointIndex(UInt16(truncatingIfNeeded: value))).bits
  }

  /// Handles a packet from no static VTEP. It may come from a peer that was dialled on a
  /// non-default port.
  @inline(never)
  private static func enterFromUnknownSender(
    _ opened: OuterHeaderFields, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) {
    guard snapshot.isOtherMeshPort(opened.destinationPort) else {
      // A sleeve datagram to a traversal port can look like VXLAN.
      if !enterSleeve(&batch, row, memory, DecapSnapshotView(snapshot)) {
        batch.verdicts[row] = .drop(.endpointUnknown)
      }
      return
    }
    enterFromMesh(opened, &batch, row, memory, snapshot)
  }

  private static func reason(for rejection: VXLANRejection) -> DropReason {
    switch rejection {
    case .notIPv4, .notUDP: .outerNotUDP
    case .truncated, .badUDPLength: .outerMalformed
    case .badHeaderChecksum: .outerChecksumWrong
    case .fragment: .outerFragment
    case .noVXLANFlag: .networkFlagMissing
    case .innerTooShort: .innerTooShort
    }
  }

  /// Advances to the inner frame of a mesh packet, for local delivery or relaying.
  ///
  /// An ESP packet must already be decrypted.
  @inline(never)
  static func enterFromMesh(
    _ opened: OuterHeaderFields, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) {
    let isEncrypted = batch.verdicts[row] == .decrypt
    var verdict = evaluate(opened, isEncrypted: isEncrypted, &batch.origins[row], snapshot)
    if verdict == .drop(.endpointUnknown), !isEncrypted {
      verdict = evaluateUnknownSender(opened, &batch, row, memory, snapshot)
    }
    batch.verdicts[row] = verdict
    guard verdict.isAlive else { return }
    batch.networks[row] = opened.network
    // Needed for heartbeats.
    batch.senders[address: row] = opened.source
    batch.frames[row].address &+= opened.innerOffset
    batch.frames[row].length = opened.innerLength
    if verdict != .undecided { batch.relayCount &+= 1 }
  }

  /// Returns `undecided` for local delivery, a relay verdict or a drop. Changes `origin` from the
  /// ingress port to the source peer.
  @inline(__always)
  private static func evaluate(
    _ opened: OuterHeaderFields, isEncrypted: Bool, _ origin: inout UInt32,
    _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    guard let neighbour = snapshot.neighbour(at: opened.source) else {
      return .drop(.endpointUnknown)
    }
    guard isEncrypted || neighbour.acceptsUnencrypted(through: Location(bits: origin).port) else {
      return .drop(.notSealed)
    }
    let own = snapshot.shortID
    let (source, destination) = (opened.network.source, opened.network.destination)
    guard own != source.number else { return .drop(.meshLoop) }
    guard own != PeerEntry.nobody, let sender = snapshot.peer(source) else {
      return .drop(.peerUnknown)
    }
    origin = Location(peer: EndpointIndex(sender.endpoint)).bits
    guard own != destination.number else { return .undecided }
    // A frame addressed to its own source peer is looping.
    guard source != destination else { return .drop(.meshLoop) }
    guard let receiver = snapshot.peer(destination) else { return .drop(.peerUnknown) }
    return relay(to: EndpointIndex(receiver.endpoint), opened, snapshot)
  }

  /// Accepts a packet from an unknown address only if it may be a heartbeat to this host in an open
  /// mesh. The neighbour's address may have changed.
  @inline(never)
  private static func evaluateUnknownSender(
    _ opened: OuterHeaderFields, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    let frame = batch.frames[row]
    let inner = Frame(
      address: frame.address &+ opened.innerOffset,
      length: opened.innerLength)
    guard SleeveControlFrame.isControlFrame(memory.bytes(of: inner)),
      snapshot.shortID != PeerEntry.nobody,
      opened.network.destination.number == snapshot.shortID,
      let sender = snapshot.peer(opened.network.source),
      let link = snapshot.linkByVXLAN(to: EndpointIndex(sender.endpoint)),
      link.record.acceptsUnencrypted, !link.record.isTrusted
    else { return .drop(.endpointUnknown) }
    batch.origins[row] = Location(peer: EndpointIndex(sender.endpoint)).bits
    return .undecided
  }

  /// Returns a relay verdict unless the next hop is the previous hop, which would loop while routes
  /// converge.
  @inline(__always)
  private static func relay(
    to peer: EndpointIndex, _ opened: OuterHeaderFields, _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    let endpoints = snapshot.endpoints
    guard Int(peer.number) < endpoints.count else { return .drop(.nextHopUnresolved) }
    let record = endpoints[Int(peer.number)]
    guard record.isResolved else { return .drop(.nextHopUnresolved) }
    guard record.destination == opened.source else { return .relay(peer) }
    // Two neighbours may share an address, but not a port.
    let isElsewhere =
      record.overlay == .vxlan && record.template.destinationPort != opened.destinationPort
    return isElsewhere ? .relay(peer) : .drop(.meshLoop)
  }

  /// Fast path for valid ESP without IP options. Returns false for anything else.
  @inline(__always)
  static func enterPlainESP(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory
  ) -> Bool {
    let frame = batch.frames[row]
    guard frame.length >= UInt32(HeaderWords.length),
      let opened = ParsedESP(memory.leadingWords(of: frame), frameLength: Int(frame.length))
    else { return false }
    enter(opened, &batch, row)
    return true
  }

  /// Accepts a non-UDP packet if it is ESP, and drops it otherwise.
  static func enter(_ opening: ESPParseResult, _ batch: inout Batch, _ row: Int) {
    switch opening {
    case .opened(let opened): enter(opened, &batch, row)
    case .tooShort: batch.verdicts[row] = .drop(.outerMalformed)
    case .other: batch.verdicts[row] = .drop(.outerNotUDP)
    }
  }

  /// Trims the frame to start at the SPI and marks it for decryption.
  @inline(__always)
  private static func enter(_ opened: ParsedESP, _ batch: inout Batch, _ row: Int) {
    guard hasPieces(batch.frames[row], from: opened.offset, length: opened.length) else {
      batch.verdicts[row] = .drop(.outerMalformed)
      return
    }
    batch.frames[row].address &+= UInt32(truncatingIfNeeded: opened.offset)
    batch.frames[row].length = UInt32(truncatingIfNeeded: opened.length)
    batch.senders[address: row] = opened.source
    batch.associations[row] = InboundSAIdentifier(
      address: opened.destination, identifier: opened.identifier)
    batch.verdicts[row] = .decrypt
    batch.encryptedCount &+= 1
  }

  /// If the row is a sleeve datagram, trims it to its UDP payload and returns true.
  static func enterSleeve(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory, _ overlays: DecapSnapshotView
  ) -> Bool {
    overlays.sleevePort != 0
      && enterSleeve(datagram(batch.frames[row], in: memory), &batch, row, memory, overlays)
  }

  /// Variant for an already parsed UDP header.
  @inline(__always)
  static func enterSleeve(
    _ opened: ParsedUDP?, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ overlays: DecapSnapshotView
  ) -> Bool {
    let frame = batch.frames[row]
    guard overlays.sleevePort != 0, let opened,
      opened.destinationPort == overlays.sleevePort
        || TraversalPorts.range.contains(opened.destinationPort)
          && namesLink(frame, at: opened.payloadOffset, memory, overlays.snapshot)
    else { return false }
    guard hasPieces(frame, from: opened.payloadOffset, length: opened.payloadLength) else {
      batch.verdicts[row] = .drop(.outerMalformed)
      return true
    }
    batch.frames[row].address &+= UInt32(truncatingIfNeeded: opened.payloadOffset)
    batch.frames[row].length = UInt32(truncatingIfNeeded: opened.payloadLength)
    batch.senders[row] = opened.source
    batch.verdicts[row] = .unpack
    batch.encryptedCount &+= 1
    return true
  }

  /// Whether a UDP payload begins with a sleeve link's name. VXLAN may use a traversal port too.
  @inline(never)
  private static func namesLink(
    _ frame: Frame, at offset: Int, _ memory: borrowing FrameMemory, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    let head: Span<UInt8> = memory.bytes(of: frame)
    guard let sender = SleeveHeader(head.extracting(droppingFirst: offset))?.sender else {
      return false
    }
    return snapshot.link(to: sender, by: .sleeve) != nil
  }

  /// Parses a complete UDP datagram. IP options are unsupported in chained packets.
  @inline(__always)
  private static func datagram(_ frame: Frame, in memory: borrowing FrameMemory) -> ParsedUDP? {
    if frame.length >= UInt32(HeaderWords.length),
      let opened = ParsedUDP(memory.leadingWords(of: frame), frameLength: Int(frame.length))
    {
      return opened
    }
    return frame.isChained ? nil : ParsedUDP(memory.bytes(of: frame))
  }
}

/// The needed fields of a `ParsedVXLAN`, small enough for four registers.
///
/// A larger argument would be spilled to the stack for every frame, even if the call is not made.
struct OuterHeaderFields: BitwiseCopyable {
  let source: UnderlayAddress
  let network: VirtualNetwork
  let destinationPort: UInt16
  let innerOffset: UInt32
  let innerLength: UInt32

  @inline(__always)
  init(_ opened: ParsedVXLAN) {
    (source, network, destinationPort) = (opened.source, opened.network, opened.destinationPort)
    innerOffset = UInt32(truncatingIfNeeded: opened.innerOffset)
    innerLength = UInt32(truncatingIfNeeded: opened.innerLength)
  }
}

/// A snapshot with the mesh's UDP ports cached, so that one comparison rules out both.
struct DecapSnapshotView: BitwiseCopyable {
  let snapshot: ForwardingSnapshot
  /// The mesh's VXLAN port, or 0 without a mesh.
  let meshPort: UInt16
  /// The sleeve port, or 0 without a mesh.
  let sleevePort: UInt16
  /// The VXLAN port if it is set, otherwise the sleeve port.
  private let likely: UInt16
  /// The bits in which `meshPort` and `sleevePort` are the same.
  private let mask: UInt16

  @inline(__always)
  init(_ snapshot: ForwardingSnapshot) {
    self.snapshot = snapshot
    meshPort = snapshot.meshPort
    sleevePort = snapshot.sleevePort
    likely = meshPort == 0 ? sleevePort : meshPort
    mask = ~(likely ^ (sleevePort == 0 ? likely : sleevePort))
  }

  /// Returns whether `port` may equal `meshPort` or `sleevePort`. False positives are possible.
  @inline(__always)
  func mayHave(_ port: UInt16) -> Bool { (port ^ likely) & mask == 0 }
}

// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// Takes the outer headers off what came from the underlay.
///
/// Checks the outer packet once and completely, finds the endpoint it comes from by outer source
/// address and network identifier, and moves the frame's start to the inner frame. Neither source
/// port nor UDP checksum is looked at: RFC 7348 leaves the first to the sender's flow hash and lets
/// a receiver accept the second as it is.
///
/// What was sent to the mesh's UDP port comes from a peer, and its network identifier names two:
/// whose frame it is, and who is to have it (`DecapStage+Mesh.swift`). Datagrams of sleeve and
/// packets of ESP are only found (`DecapStage+Sealed.swift`): those of a batch are opened together.
/// Then packets of ESP go on like VXLAN from the mesh; the records of datagrams are taken out when
/// the worker comes to the frames' ends.
public enum DecapStage {
  /// Runs over the whole batch, which came from the underlay.
  @inline(__always)
  public static func process(
    _ batch: inout Batch, memory: borrowing FrameMemory, snapshot: ForwardingSnapshot
  ) {
    guard batch.count == 1 else { return processSeveral(&batch, memory, snapshot) }
    let overlays = OverlayView(snapshot)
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
    let overlays = OverlayView(snapshot)
    // Packets in a row mostly have one sender, network and port, and so the origin of the last.
    var (lastKey, lastPort, lastOrigin): (UInt64, UInt16, UInt32) = (0, 0, 0)
    for row in batch.rows {
      guard let opened = plain(batch.frames[row], in: memory) else {
        openAny(&batch, row, memory, overlays)
        continue
      }
      let key = SnapshotKey.source(IPv4Address(bits: opened.source.digest), opened.network)
      if key == lastKey, opened.destinationPort == lastPort {
        batch.frames[row].address &+= UInt32(truncatingIfNeeded: opened.innerOffset)
        batch.frames[row].length = UInt32(truncatingIfNeeded: opened.innerLength)
        (batch.origins[row], batch.networks[row]) = (lastOrigin, opened.network)
        batch.senders[address: row] = opened.source
        continue
      }
      enter(opened, &batch, row, memory, overlays)
      // A frame without addresses may be a heartbeat, which alone is taken from a stranger.
      guard batch.verdicts[row] == .undecided,
        memory.word(of: batch.frames[row], at: 4) != 0
      else { continue }
      (lastKey, lastPort, lastOrigin) = (key, opened.destinationPort, batch.origins[row])
    }
  }

  /// Opens a frame of VXLAN over IPv4 that has nothing wrong, no options, no mark of congestion and
  /// only one piece; nil otherwise.
  @inline(__always)
  private static func plain(_ frame: Frame, in memory: borrowing FrameMemory) -> ParsedVXLAN? {
    let least = UInt32(VXLANTemplate.length + EthernetHeader.length)
    guard frame.length &- least <= Frame.surelyWholeLengthMax &- least,
      !isMarked(frame, in: memory)
    else { return nil }
    return ParsedVXLAN(
      memory.leadingWords(of: frame), vxlan: memory.word(of: frame, at: VXLANTemplate.length - 8),
      frameLength: Int(frame.length))
  }

  /// Opens a frame field by field, and says what is wrong with it.
  @inline(never)
  private static func openAny(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory, _ overlays: OverlayView
  ) {
    guard !memory.isIPv6(batch.frames[row]) else { return openIPv6(&batch, row, memory, overlays) }
    recordMark(&batch, row, memory)
    guard !enterPlainSecurity(&batch, row, memory), !enterSleeve(&batch, row, memory, overlays)
    else { return }
    let opening: VXLANParseResult = parseVXLAN(batch.frames[row], in: memory)
    if case .rejected(.notUDP) = opening {
      return enter(parseESP(memory.bytes(of: batch.frames[row])), &batch, row)
    }
    enter(opening, &batch, row, memory, overlays)
  }

  /// The same for a packet of IPv6.
  @inline(never)
  private static func openIPv6(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory, _ overlays: OverlayView
  ) {
    let frame: Frame = batch.frames[row]
    let head: Span<UInt8> = memory.bytes(of: frame)
    guard let packet = ParsedIPv6(head, frameLength: Int(frame.length)) else {
      batch.verdicts[row] = .drop(.outerMalformed)
      return
    }
    recordMark(packet.trafficClass, &batch, row)
    if packet.nextHeader == IPProtocol.esp { return enter(packet.security(head), &batch, row) }
    guard !enterSleeve(packet.datagram(head), &batch, row, overlays) else { return }
    enter(packet.vxlan(head), &batch, row, memory, overlays)
  }

  @inline(__always)
  private static func enter(
    _ opening: VXLANParseResult, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ overlays: OverlayView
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

  /// Opens a frame of VXLAN in however many pieces; the headers of a chain have no options.
  private static func parseVXLAN(
    _ frame: Frame, in memory: borrowing FrameMemory
  ) -> VXLANParseResult {
    guard frame.isChained else { return Wire.parseVXLAN(memory.bytes(of: frame)) }
    let opened = ParsedVXLAN(
      memory.leadingWords(of: frame), vxlan: memory.word(of: frame, at: VXLANTemplate.length - 8),
      frameLength: Int(frame.length))
    return opened.map { .opened($0) } ?? Wire.parseVXLAN(memory.bytes(of: frame))
  }

  /// Whether what is left of a frame between two headers' ends is in all of its pieces.
  ///
  /// Nothing pads a frame that is longer than a chunk, and a piece that is not described any more
  /// would be lost.
  static func hasPieces(_ frame: Frame, from offset: Int, length: Int) -> Bool {
    let rest = Frame(
      address: frame.address &+ UInt32(truncatingIfNeeded: offset),
      length: UInt32(truncatingIfNeeded: length))
    return rest.pieceCount == frame.pieceCount
  }

  /// Goes on with the inner frame, if the endpoint that sent it is known.
  @inline(__always)
  private static func enter(
    _ opened: ParsedVXLAN, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ overlays: OverlayView
  ) {
    guard !overlays.mayHave(opened.destinationPort) else {
      return enterByPort(OuterHeaderFields(opened), &batch, row, memory, overlays)
    }
    enterFromEndpoint(OuterHeaderFields(opened), &batch, row, memory, overlays.snapshot)
  }

  /// Goes on with a frame whose port looks like one of the mesh's.
  @inline(never)
  private static func enterByPort(
    _ opened: OuterHeaderFields, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ overlays: OverlayView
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
    let key = SnapshotKey.source(opened.source, opened.network, seed: sources.seed)
    let value = sources.probe(from: sources.home(of: key), for: key)
    guard value != PagedTableReader.missing else {
      return enterFromUnknownSender(opened, &batch, row, memory, snapshot)
    }
    batch.frames[row].address &+= opened.innerOffset
    batch.frames[row].length = opened.innerLength
    batch.origins[row] = Location(EndpointIndex(UInt16(truncatingIfNeeded: value))).bits
  }

  /// From no endpoint: perhaps from a peer that we dialled at a port of its own.
  @inline(never)
  private static func enterFromUnknownSender(
    _ opened: OuterHeaderFields, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) {
    guard snapshot.isOtherMeshPort(opened.destinationPort) else {
      batch.verdicts[row] = .drop(.endpointUnknown)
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

  /// Goes on with the inner frame of a packet from the mesh: into this host, or past it.
  ///
  /// One that came in ESP was opened with a key of the neighbour's by now.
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
    // Of a heartbeat it is asked for.
    batch.senders[address: row] = opened.source
    batch.frames[row].address &+= opened.innerOffset
    batch.frames[row].length = opened.innerLength
    if verdict != .undecided { batch.relayCount &+= 1 }
  }

  /// Undecided if the frame is for us, a relay if it is for another peer; `origin` becomes the peer
  /// whose frame it is.
  @inline(__always)
  private static func evaluate(
    _ opened: OuterHeaderFields, isEncrypted: Bool, _ origin: inout UInt32,
    _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    let neighbour = snapshot.neighbour(at: opened.source)
    guard neighbour != PagedTableReader.missing else { return .drop(.endpointUnknown) }
    guard neighbour == 0 || isEncrypted else { return .drop(.notSealed) }
    let own = snapshot.shortID
    let (source, destination) = (opened.network.source, opened.network.destination)
    guard own != source.number else { return .drop(.meshLoop) }
    guard own != PeerEntry.nobody, let sender = snapshot.peer(source) else {
      return .drop(.peerUnknown)
    }
    origin = Location(peer: EndpointIndex(sender.endpoint)).bits
    guard own != destination.number else { return .undecided }
    // It went out already to whom it is for, and is on no way that leads anywhere.
    guard source != destination else { return .drop(.meshLoop) }
    guard let receiver = snapshot.peer(destination) else { return .drop(.peerUnknown) }
    return relay(to: EndpointIndex(receiver.endpoint), opened, snapshot)
  }

  /// Undecided if a packet from no neighbour's address may be a neighbour's heartbeat all the same,
  /// from an address that we do not know yet: one to us, over a link that takes what is in clear.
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
      let link = snapshot.linkByVXLAN(to: EndpointIndex(sender.endpoint)), link.record.takesClear
    else { return .drop(.endpointUnknown) }
    batch.origins[row] = Location(peer: EndpointIndex(sender.endpoint)).bits
    return .undecided
  }

  /// A relay, unless the next hop is where the packet came from: while peers do not agree on the
  /// routes, two of them would toss it back and forth.
  @inline(__always)
  private static func relay(
    to peer: EndpointIndex, _ opened: OuterHeaderFields, _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    let endpoints = snapshot.endpoints
    guard Int(peer.number) < endpoints.count else { return .drop(.nextHopUnresolved) }
    let record = endpoints[Int(peer.number)]
    guard record.isResolved else { return .drop(.nextHopUnresolved) }
    guard record.destination == opened.source else { return .relay(peer) }
    // Two neighbours may share an address, but no port of it.
    let isElsewhere =
      record.overlay == .vxlan && record.template.destinationPort != opened.destinationPort
    return isElsewhere ? .relay(peer) : .drop(.meshLoop)
  }

  /// Goes on with a packet of ESP that has nothing wrong and no options, in however many pieces;
  /// false if it may be anything else.
  @inline(__always)
  static func enterPlainSecurity(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory
  ) -> Bool {
    let frame = batch.frames[row]
    guard frame.length >= UInt32(HeaderWords.length),
      let opened = ParsedESP(memory.leadingWords(of: frame), frameLength: Int(frame.length))
    else { return false }
    enter(opened, &batch, row)
    return true
  }

  /// Goes on with what is whole, but no UDP: with a packet of ESP, or not at all.
  static func enter(_ opening: ESPParseResult, _ batch: inout Batch, _ row: Int) {
    switch opening {
    case .opened(let opened): enter(opened, &batch, row)
    case .tooShort: batch.verdicts[row] = .drop(.outerMalformed)
    case .other: batch.verdicts[row] = .drop(.outerNotUDP)
    }
  }

  /// The frame is the packet from its SPI on from here on.
  private static func enter(_ opened: ParsedESP, _ batch: inout Batch, _ row: Int) {
    guard hasPieces(batch.frames[row], from: opened.offset, length: opened.length) else {
      batch.verdicts[row] = .drop(.outerMalformed)
      return
    }
    batch.frames[row].address &+= UInt32(truncatingIfNeeded: opened.offset)
    batch.frames[row].length = UInt32(truncatingIfNeeded: opened.length)
    batch.senders[address: row] = opened.source
    batch.associations[row] = SecurityAssociation(
      address: opened.destination, identifier: opened.identifier)
    batch.verdicts[row] = .decrypt
    batch.encryptedCount &+= 1
  }

  /// Goes on with a datagram of sleeve, if that is what came: the frame is its payload from here
  /// on.
  static func enterSleeve(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory, _ overlays: OverlayView
  ) -> Bool {
    overlays.sleevePort != 0
      && enterSleeve(datagram(batch.frames[row], in: memory), &batch, row, overlays)
  }

  /// The same with the row's datagram, if it has one.
  @inline(__always)
  static func enterSleeve(
    _ opened: ParsedUDP?, _ batch: inout Batch, _ row: Int, _ overlays: OverlayView
  ) -> Bool {
    let frame = batch.frames[row]
    guard overlays.sleevePort != 0, let opened, opened.destinationPort == overlays.sleevePort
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

  /// A whole UDP datagram; of a chain the headers have no options.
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

/// What is needed of a `ParsedVXLAN`, in four registers.
///
/// A larger argument goes over the stack, and is put there for every frame, call or no call.
struct OuterHeaderFields: BitwiseCopyable {
  let source: UnderlayAddress
  let network: VirtualNetwork
  let destinationPort: UInt16
  /// Bytes from the outer frame's start to the inner one's.
  let innerOffset: UInt32
  /// Bytes of the inner frame.
  let innerLength: UInt32

  @inline(__always)
  init(_ opened: ParsedVXLAN) {
    (source, network, destinationPort) = (opened.source, opened.network, opened.destinationPort)
    innerOffset = UInt32(truncatingIfNeeded: opened.innerOffset)
    innerLength = UInt32(truncatingIfNeeded: opened.innerLength)
  }
}

/// A snapshot with the UDP ports of the mesh at hand, so that one comparison tells whether a packet
/// may be for one of them.
struct OverlayView: BitwiseCopyable {
  let snapshot: ForwardingSnapshot
  /// The port of VXLAN's packets; 0 without a mesh.
  let meshPort: UInt16
  /// The port of sleeve's datagrams; 0 without a mesh.
  let sleevePort: UInt16
  private let likely: UInt16
  /// Bits in which both ports are the same.
  private let mask: UInt16

  @inline(__always)
  init(_ snapshot: ForwardingSnapshot) {
    self.snapshot = snapshot
    meshPort = snapshot.meshPort
    sleevePort = snapshot.sleevePort
    likely = meshPort == 0 ? sleevePort : meshPort
    mask = ~(likely ^ (sleevePort == 0 ? likely : sleevePort))
  }

  /// False of a port that is neither; of others `meshPort` and `sleevePort` are to be asked.
  @inline(__always)
  func mayHave(_ port: UInt16) -> Bool { (port ^ likely) & mask == 0 }
}

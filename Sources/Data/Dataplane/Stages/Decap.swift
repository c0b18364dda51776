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
  private static func plain(_ frame: Frame, in memory: borrowing FrameMemory) -> VXLANOpened? {
    let least = UInt32(VXLANTemplate.length + EthernetHeader.length)
    guard frame.length &- least <= Frame.surelyWholeLengthMax &- least,
      !isMarked(frame, in: memory)
    else { return nil }
    return VXLANOpened(
      memory.leadingWords(of: frame), vxlan: memory.word(of: frame, at: VXLANTemplate.length - 8),
      frameLength: Int(frame.length))
  }

  /// Opens a frame field by field, and says what is wrong with it.
  @inline(never)
  private static func openAny(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory, _ overlays: OverlayView
  ) {
    guard !memory.isIPv6(batch.frames[row]) else { return openIPv6(&batch, row, memory, overlays) }
    noteMark(&batch, row, memory)
    guard !enterPlainSecurity(&batch, row, memory), !enterSleeve(&batch, row, memory, overlays)
    else { return }
    let opening: VXLANOpening = openVXLAN(batch.frames[row], in: memory)
    if case .rejected(.notUDP) = opening {
      return enter(openESP(memory.bytes(of: batch.frames[row])), &batch, row)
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
    guard let packet = IPv6Opened(head, frameLength: Int(frame.length)) else {
      batch.verdicts[row] = .drop(.outerMalformed)
      return
    }
    noteMark(packet.trafficClass, &batch, row)
    if packet.nextHeader == IPProtocol.esp { return enter(packet.security(head), &batch, row) }
    guard !enterSleeve(packet.datagram(head), &batch, row, overlays) else { return }
    enter(packet.vxlan(head), &batch, row, memory, overlays)
  }

  @inline(__always)
  private static func enter(
    _ opening: VXLANOpening, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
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
  private static func openVXLAN(
    _ frame: Frame, in memory: borrowing FrameMemory
  ) -> VXLANOpening {
    guard frame.isChained else { return Wire.openVXLAN(memory.bytes(of: frame)) }
    let opened = VXLANOpened(
      memory.leadingWords(of: frame), vxlan: memory.word(of: frame, at: VXLANTemplate.length - 8),
      frameLength: Int(frame.length))
    return opened.map { .opened($0) } ?? Wire.openVXLAN(memory.bytes(of: frame))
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
    _ opened: VXLANOpened, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ overlays: OverlayView
  ) {
    guard !overlays.mayHave(opened.destinationPort) else {
      return enterByPort(Envelope(opened), &batch, row, memory, overlays)
    }
    enterFromEndpoint(Envelope(opened), &batch, row, memory, overlays.snapshot)
  }

  /// Goes on with a frame whose port looks like one of the mesh's.
  @inline(never)
  private static func enterByPort(
    _ opened: Envelope, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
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
    _ opened: Envelope, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) {
    let sources = snapshot.sources
    let key = SnapshotKey.source(opened.source, opened.network, seed: sources.seed)
    let value = sources.probe(from: sources.home(of: key), for: key)
    guard value != PagedTableReader.missing else {
      return enterFromStranger(opened, &batch, row, memory, snapshot)
    }
    batch.frames[row].address &+= opened.innerOffset
    batch.frames[row].length = opened.innerLength
    batch.origins[row] = Location(EndpointIndex(UInt16(truncatingIfNeeded: value))).bits
  }

  /// From no endpoint: perhaps from a peer that we dialled at a port of its own.
  @inline(never)
  private static func enterFromStranger(
    _ opened: Envelope, _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory,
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
}

/// What is needed of a `VXLANOpened`, in four registers.
///
/// A larger argument goes over the stack, and is put there for every frame, call or no call.
struct Envelope: BitwiseCopyable {
  let source: UnderlayAddress
  let network: VirtualNetwork
  let destinationPort: UInt16
  /// Bytes from the outer frame's start to the inner one's.
  let innerOffset: UInt32
  /// Bytes of the inner frame.
  let innerLength: UInt32

  @inline(__always)
  init(_ opened: VXLANOpened) {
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

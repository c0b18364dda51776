// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet
internal import XDP

/// One Ethernet packet in a worker's memory.
///
/// It is in one chunk, or in several: then it is a **chain**. The first piece, the head, lies
/// between `address` and its chunk's end; each further piece begins at `UMEM.headroom` and fills
/// its chunk, but for the last, which has the rest. `FrameMemory` knows which chunk follows which.
/// So the length of every piece follows from these two numbers.
///
/// The head of a chain begins at `headStartMax` of its chunk at the latest. Whoever moves the start
/// of a frame forward moves it past headers only, which are far shorter than what that leaves.
public struct Frame: BitwiseCopyable, Sendable, Equatable {
  /// Where it starts, in bytes from the start of the worker's memory.
  public var address: UInt32
  /// Its bytes, of all pieces.
  public var length: UInt32

  /// Describes a frame.
  @inlinable
  public init(address: UInt32, length: UInt32) {
    self.address = address
    self.length = length
  }

  /// The longest frame: an IP packet of 65,535 bytes behind an Ethernet header.
  public static var lengthMax: Int { 65_549 }
  /// Pieces at most.
  public static var pieceCountMax: Int { 18 }
  /// Where in its chunk the head of a chain begins at the latest.
  public static var headStartMax: UInt32 { 512 }
  /// The longest frame that is in one piece wherever it starts.
  static var surelyWholeLengthMax: UInt32 { UInt32(UMEM.chunkLength) &- headStartMax }

  /// Whether it is in more than one chunk.
  @inline(__always)
  public var isChained: Bool { length > Frame.roomToChunkEnd(from: address) }

  /// Bytes from an address to the end of its chunk.
  @inline(__always)
  static func roomToChunkEnd(from address: UInt32) -> UInt32 {
    UInt32(UMEM.chunkLength) &- (address & UInt32(UMEM.chunkLength &- 1))
  }

  /// The bytes of its first piece.
  @inline(__always)
  public var headLength: UInt32 { min(length, Frame.roomToChunkEnd(from: address)) }

  /// The chunks it is in.
  @inline(__always)
  public var pieceCount: Int {
    let behind = Int(length &- headLength)
    return 1 &+ (behind &+ (UMEM.frameLengthMax &- 1)) / UMEM.frameLengthMax
  }
}

/// Frames drawn together from one port, in parallel rows: row *i* of each array is frame *i*.
public struct Batch: ~Copyable {
  /// Frames at most.
  public static var capacity: Int { 64 }

  /// Frames in the batch.
  public var count = 0
  /// Where the frames are.
  public var frames = [64 of Frame](repeating: Frame(address: 0, length: 0))
  /// What becomes of them.
  public var verdicts = [64 of Verdict](repeating: .undecided)
  /// Where their senders are, as far as the way they came tells.
  public var origins = [64 of UInt32](repeating: 0)
  /// Network identifiers of frames that came over the mesh, and of no others.
  public var networks = [64 of VirtualNetwork](repeating: VirtualNetwork(bits: 0))
  /// What is still to be done with the frame in row 0 if it is a GSO packet, which makes a batch by
  /// itself; nil of other frames, which are finished.
  var offload: GSOMetadata?
  /// Whether all frames were found to have come the same way, with the same two addresses.
  var isOneConversation: Bool = false
  /// Frames that are relayed to other peers.
  public var relayCount = 0
  /// Packets of ESP and datagrams of sleeve, which are opened together.
  public var encryptedCount = 0
  /// Who sent the outer packet, of what came over the mesh; the UDP port only of sleeve's datagrams
  /// and of heartbeats, where it is asked for.
  var senders = OuterSources()
  /// One bit for each row whose outer header had a mark of ECN that is not passed on yet.
  var markedRows: UInt64 = 0
  /// The outer traffic class of those rows.
  var outerClasses = [64 of UInt8](repeating: 0)
  /// By which association packets of ESP came.
  var associations = [64 of SecurityAssociation](
    repeating: SecurityAssociation(address: .any, identifier: 0))
  /// Over which link sleeve's datagrams and heartbeats came.
  var links = [64 of EndpointIndex](repeating: EndpointIndex(0))
  /// Table keys of their source addresses.
  public var sourceKeys = [64 of UInt64](repeating: 0)
  /// Table keys of their destination addresses.
  public var destinationKeys = [64 of UInt64](repeating: 0)
  /// Where the look-ups of the source keys start.
  public var sourceHomes = [64 of UInt64](repeating: 0)
  /// Where the look-ups of the destination keys start.
  public var destinationHomes = [64 of UInt64](repeating: 0)

  /// An empty batch.
  public init() {}

  /// The rows in use.
  ///
  /// Bounded by the capacity for the compiler's sake, which then checks no index in a loop.
  @inline(__always)
  var rows: Range<Int> { 0..<Int(min(UInt(bitPattern: count), UInt(Batch.capacity))) }

  @inline(__always)
  var isGSO: Bool { if case .some = offload { true } else { false } }

  /// Removes the GSO state; the caller must then consume the packet in row 0.
  @inline(__always)
  mutating func takeOffload() -> GSOMetadata? {
    defer { offload = nil }
    return offload
  }

  /// Adds a frame; there is room.
  @inline(__always)
  mutating func append(_ frame: Frame) {
    frames[count] = frame
    count &+= 1
  }

  /// Makes every frame one from `origin` that no stage has looked at.
  @inline(__always)
  public mutating func begin(from origin: Location) {
    relayCount = 0
    encryptedCount = 0
    for row in rows {
      verdicts[row] = .undecided
      origins[row] = origin.bits
    }
  }
}

/// The outer source address and UDP port of each row of a batch.
///
/// The getters are mutating, because the compiler otherwise copies both arrays for each read.
struct OuterSources: ~Copyable {
  /// An address of IPv4, which so takes one store; beyond 32 bits, the row has one of IPv6.
  private var words = [64 of UInt64](repeating: 0)
  private var ipv6 = [64 of IPv6Address](repeating: .unspecified)
  var ports = [64 of UInt16](repeating: 0)

  subscript(address row: Int) -> UnderlayAddress {
    @inline(__always) mutating get {
      guard let bits = UInt32(exactly: words[row]) else { return UnderlayAddress(ipv6[row]) }
      return UnderlayAddress(IPv4Address(bits: bits))
    }
    @inline(__always) set {
      words[row] = newValue.isIPv6 ? .max : UInt64(newValue.digest)
      if newValue.isIPv6 { ipv6[row] = newValue.mapped }
    }
  }

  subscript(row: Int) -> UnderlaySocketAddress {
    @inline(__always) mutating get { UnderlaySocketAddress(self[address: row], port: ports[row]) }
    @inline(__always) set {
      self[address: row] = newValue.address
      ports[row] = newValue.port
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet
internal import XDP

/// An Ethernet frame in a worker's memory.
///
/// A frame occupies one chunk or a **chain** of chunks linked by `FrameMemory`. The first buffer,
/// the head, runs from `address` to the end of its chunk. Later buffers start at `UMEM.headroom`
/// and, except for the last, fill their chunks. Address and length therefore determine all buffer
/// sizes.
///
/// A chain's head starts at most `headStartMax` bytes into its chunk. Stages advance the start only
/// past headers, which are far shorter than the head.
public struct Frame: BitwiseCopyable, Sendable, Equatable {
  /// The byte offset in the worker's memory.
  public var address: UInt32
  /// The total length of all buffers.
  public var length: UInt32

  @inlinable
  public init(address: UInt32, length: UInt32) {
    self.address = address
    self.length = length
  }

  /// A 65,535-byte IP packet plus the Ethernet header.
  public static var lengthMax: Int { 65_549 }
  /// The maximum number of buffers per frame.
  public static var pieceCountMax: Int { 18 }
  /// The maximum offset of a chain's first byte within its chunk.
  public static var headStartMax: UInt32 { 512 }
  /// The largest length that is guaranteed to fit a single chunk.
  static var singleBufferLengthMax: UInt32 { UInt32(UMEM.chunkLength) &- headStartMax }

  /// Whether the frame spans several chunks.
  @inline(__always)
  public var isChained: Bool { length > Frame.roomToChunkEnd(from: address) }

  /// Bytes from an address to the end of its chunk.
  @inline(__always)
  static func roomToChunkEnd(from address: UInt32) -> UInt32 {
    UInt32(UMEM.chunkLength) &- (address & UInt32(UMEM.chunkLength &- 1))
  }

  /// The length of the first buffer.
  @inline(__always)
  public var headLength: UInt32 { min(length, Frame.roomToChunkEnd(from: address)) }

  /// The number of chunks that the frame occupies.
  @inline(__always)
  public var pieceCount: Int {
    let behind = Int(length &- headLength)
    return 1 &+ (behind &+ (UMEM.frameLengthMax &- 1)) / UMEM.frameLengthMax
  }
}

/// Frames received together from one port, as parallel arrays. A row is an index into the arrays.
public struct Batch: ~Copyable {
  public static var capacity: Int { 64 }

  public var count = 0
  public var frames = [64 of Frame](repeating: Frame(address: 0, length: 0))
  public var verdicts = [64 of Verdict](repeating: .undecided)
  /// The ingress `Location` of each frame, as raw bits.
  public var origins = [64 of UInt32](repeating: 0)
  /// The VNI of each frame. Valid only for frames from mesh peers.
  public var networks = [64 of VirtualNetwork](repeating: VirtualNetwork(bits: 0))
  /// Set if the batch consists of a single GSO packet.
  var offload: GSOMetadata?
  /// Whether all frames have the same origin and the same MAC addresses.
  var isOneConversation: Bool = false
  /// The number of frames to relay to other peers.
  public var relayCount = 0
  /// The number of ESP packets and sleeve datagrams awaiting the decrypt stage.
  public var encryptedCount = 0
  /// The outer source of mesh frames. Only sleeve datagrams and heartbeats have the UDP port set.
  var senders = OuterSourceAddresses()
  /// A bitmap of the rows for this host that came through a relay, until `EndToEndStage` has run.
  var indirectRows: UInt64 = 0
  /// A bitmap of the rows whose outer ECN mark has not been propagated yet.
  var markedRows: UInt64 = 0
  /// The former `markedRows` that are sleeve datagrams, whose records will get the mark.
  var markedDatagrams: UInt64 = 0
  /// The outer traffic class of the `markedRows` and `markedDatagrams`.
  var outerClasses = [64 of UInt8](repeating: 0)
  /// The security association of each ESP packet.
  var associations = [64 of InboundSAIdentifier](
    repeating: InboundSAIdentifier(address: .any, identifier: 0))
  /// Whether the frames are the records of sleeve datagrams.
  var isUnpacked: Bool = false
  /// The ingress link of each sleeve datagram, record or heartbeat.
  var links = [64 of EndpointIndex](repeating: EndpointIndex(0))
  /// MAC table keys of the source addresses.
  public var sourceKeys = [64 of UInt64](repeating: 0)
  /// MAC table keys of the destination addresses.
  public var destinationKeys = [64 of UInt64](repeating: 0)
  /// The hash table slots at which the source lookups start.
  public var sourceHomes = [64 of UInt64](repeating: 0)
  /// The hash table slots at which the destination lookups start.
  public var destinationHomes = [64 of UInt64](repeating: 0)

  public init() {}

  /// The valid indices. Clamping to the capacity lets the compiler omit bounds checks.
  @inline(__always)
  var rows: Range<Int> { 0..<Int(min(UInt(bitPattern: count), UInt(Batch.capacity))) }

  @inline(__always)
  var isGSO: Bool { if case .some = offload { true } else { false } }

  /// Identifies the neighbour from which the frame of a mesh peer came.
  mutating func previousHop(of row: Int) -> UInt32 {
    isUnpacked ? UInt32(links[row].number) : senders[address: row].digest
  }

  /// Removes the GSO state; the caller must then consume the packet in row 0.
  @inline(__always)
  mutating func takeOffload() -> GSOMetadata? {
    defer { offload = nil }
    return offload
  }

  /// The batch must not be full.
  @inline(__always)
  mutating func append(_ frame: Frame) {
    frames[count] = frame
    count &+= 1
  }

  /// Resets all verdicts and sets every frame's origin.
  @inline(__always)
  public mutating func begin(from origin: Location) {
    relayCount = 0
    encryptedCount = 0
    markedDatagrams = 0
    isUnpacked = false
    for row in rows {
      verdicts[row] = .undecided
      origins[row] = origin.bits
    }
  }
}

/// The outer source address and UDP port of each row of a batch.
///
/// The getters are mutating, because the compiler otherwise copies both arrays for each read.
struct OuterSourceAddresses: ~Copyable {
  /// An IPv4 address, which takes a single store. A value above 32 bits means that `ipv6` is used.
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

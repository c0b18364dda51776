// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Inet
internal import Wire
internal import XDP

/// Transmits on an AF_PACKET socket, coalescing consecutive frames into GSO packets (GRO).
///
/// Nothing is copied: the iovecs point into chunks or borrowed buffers.
///
/// Proof of safety: the frames belong to this worker and lie in its memory. `gather` starts a
/// message only if there is space for it and for its maximum number of iovecs. A VLAN tag uses four
/// bytes of the headroom that every frame reserves for outer headers.
@safe
struct AFPacketTransmitter: ~Copyable {
  struct Egress: BitwiseCopyable {
    /// A socket opened by `clinux_open_segments`.
    let descriptor: CInt
    let port: PortIndex
    /// The ifindex.
    let interface: Int32
    let isUnderlay: Bool
    /// Whether the kernel supports UDP GSO on packet sockets.
    let supportsUDPGSO: Bool
    /// The VLAN ID to insert, or 0 for untagged frames.
    let tag: UInt16
    /// The memory-mapped TX ring; nil to send without one.
    var ring: TransmitRing?
  }

  private static var vectorCountMax: Int { 512 }

  private let vectors: UnsafeMutablePointer<iovec>
  private let messages: UnsafeMutablePointer<clinux_sent_segment>
  private var vectorCount: Int = 0
  private var messageCount: Int = 0
  var backlogs = SendBacklogs()

  init() {
    unsafe vectors = .allocate(capacity: Self.vectorCountMax)
    unsafe messages = .allocate(capacity: Int(CLINUX_SEGMENTS_MAX))
  }

  deinit {
    unsafe vectors.deallocate()
    unsafe messages.deallocate()
  }

  /// Sends all queued frames and frees their chunks. Adds system calls and drops to `flush`.
  mutating func send(
    _ queue: inout PendingTransmitFrames, by exit: Egress, memory: inout FrameMemory,
    _ flush: inout FlushResult
  ) {
    while queue.count > 0 {
      let taken = gather(queue, exit, &memory)
      call(exit, &flush)
      for place in 0..<taken { memory.give(queue[place]) }
      queue.removeFirst(taken)
    }
  }

  /// Sends a GSO packet and frees its chunks.
  mutating func send(
    _ packet: Frame, as offload: GSOMetadata, by exit: Egress, memory: inout FrameMemory,
    _ flush: inout FlushResult
  ) {
    memory.prepareChecksumOffload(of: packet, offload)
    var head: Frame = packet
    if case .some = offload.borrowed { head.length = UInt32(offload.layout.headerLength) }
    var message = begin(head, memory)
    if let borrowed = offload.borrowed { append(borrowed, offload) }
    message.offloads = Self.offloads(offload.layout, size: offload.segmentSize)
    message.frame_count = UInt32(truncatingIfNeeded: offload.segmentCount)
    end(&message, first: head, length: offload.dataLength, exit, &memory)
    if let ring = exit.ring, message.descriptor == exit.descriptor,
      unsafe ring.send(messages, vectors)
    {
      flush.calls &+= 1
      (vectorCount, messageCount) = (0, 0)
    } else {
      call(exit, &flush)
    }
    memory.give(packet)
  }

  private mutating func append(_ borrowed: BorrowedPayload, _ offload: GSOMetadata) {
    guard borrowed.stride != offload.segmentSize else {
      return append(borrowed.start..<(borrowed.start &+ offload.dataLength), of: borrowed.buffer)
    }
    for number in 0..<offload.segmentCount {
      append(borrowed.range(of: number, offload), of: borrowed.buffer)
    }
  }

  @inline(__always)
  private mutating func append(_ range: Range<Int>, of buffer: BorrowedBuffer) {
    precondition(vectorCount < Self.vectorCountMax, "a whole packet has fewer segments")
    unsafe vectors[vectorCount] = iovec(iov_base: buffer.address(of: range), iov_len: range.count)
    vectorCount &+= 1
  }

  private mutating func call(_ exit: Egress, _ flush: inout FlushResult) {
    let lost = unsafe clinux_send_segments(
      exit.interface, vectors, messages, UInt32(truncatingIfNeeded: messageCount))
    flush.calls &+= 1
    flush.droppedCount &+= UInt64(lost)
    (vectorCount, messageCount) = (0, 0)
  }

  /// Builds the messages for one system call. Returns the number of frames they contain.
  private mutating func gather(
    _ queue: borrowing PendingTransmitFrames, _ exit: Egress, _ memory: inout FrameMemory
  ) -> Int {
    var place = 0
    while place < queue.count, messageCount < CLINUX_SEGMENTS_MAX,
      vectorCount &+ CoalescedSegments.countMax < Self.vectorCountMax
    {
      let first = queue[place]
      var message = begin(first, memory)
      if let run = Self.run(queue, from: place, exit, memory) {
        for next in 1..<run.count {
          append(queue[place &+ next], from: run.layout.headerLength, memory)
        }
        var head = memory.mutableBytes(at: first.address, length: run.layout.headerLength)
        run.join(&head)
        message.offloads = Self.offloads(run.layout, size: run.size)
        message.frame_count = UInt32(truncatingIfNeeded: run.count)
      } else if exit.isUnderlay, memory.prepareOuterChecksumOffload(of: first) {
        message.offloads.flags = 1
        message.offloads.checksum_start = UInt16(OuterIPv6Addresses.headerLength)
        message.offloads.checksum_offset = UInt16(
          OuterIPv6Addresses.checksumOffset - OuterIPv6Addresses.headerLength)
      }
      end(&message, first: first, length: Int(first.length &* message.frame_count), exit, &memory)
      place &+= Int(message.frame_count)
    }
    return place
  }

  /// Starts a message with one iovec for each buffer of the frame.
  private mutating func begin(
    _ frame: Frame, _ memory: borrowing FrameMemory
  ) -> clinux_sent_segment {
    var message = clinux_sent_segment()
    (message.first_vector, message.frame_count) = (UInt32(truncatingIfNeeded: vectorCount), 1)
    vectorCount &+= 1
    var piece = memory.firstBuffer(of: frame)
    repeat {
      append(Frame(address: piece.address, length: piece.length), from: 0, memory)
    } while memory.advance(&piece)
    return message
  }

  private mutating func end(
    _ message: inout clinux_sent_segment, first: Frame, length: Int, _ exit: Egress,
    _ memory: inout FrameMemory
  ) {
    let metering: CInt? = backlogs.recordSent(length: length, isUnderlay: exit.isUnderlay) {
      exit.isUnderlay ? Self.nextHop(of: memory.bytes(of: first)) : exit.port.mark
    }
    message.descriptor = metering ?? exit.descriptor
    if exit.tag != 0 { push(exit.tag, into: first, &message, &memory) }
    message.vector_count = UInt32(truncatingIfNeeded: vectorCount) &- message.first_vector
    unsafe messages[messageCount] = message
    messageCount &+= 1
  }

  /// Returns the `UnderlayAddress.digest` of an outer packet's destination.
  @inline(never)
  private static func nextHop(of packet: Span<UInt8>) -> UInt32 {
    guard packet.count >= 34 else { return 0 }
    guard packet.count >= 54, packet[12] == 0x86 else { return packet.loadUInt32(at: 30) }
    let address = IPv6Address(high: packet.loadUInt64(at: 38), low: packet.loadUInt64(at: 46))
    return UnderlayAddress(address).digest
  }

  /// Inserts a VLAN tag after the MAC addresses (IEEE 802.1Q, clause 9).
  private mutating func push(
    _ tag: UInt16, into first: Frame, _ message: inout clinux_sent_segment,
    _ memory: inout FrameMemory
  ) {
    let start = first.address &- 4
    unsafe vectors[Int(message.first_vector) &+ 1] = iovec(
      iov_base: memory.base + Int(start), iov_len: Int(first.headLength) &+ 4)
    var head = memory.mutableBytes(at: start, length: 16)
    for place in 0..<12 { head[place] = head[place &+ 4] }
    head.store(EtherType.vlan.rawValue, at: 12)
    head.store(tag, at: 14)
    guard message.offloads.kind != 0 else { return }
    message.offloads.header_length &+= 4
    message.offloads.checksum_start &+= 4
  }

  private mutating func append(_ piece: Frame, from offset: Int, _ memory: borrowing FrameMemory) {
    precondition(vectorCount < Self.vectorCountMax, "no frame has more pieces than a run")
    unsafe vectors[vectorCount] = iovec(
      iov_base: memory.base + (Int(piece.address) &+ offset), iov_len: Int(piece.length) &- offset)
    vectorCount &+= 1
  }

  /// Returns the frames from `start` that can be coalesced, or nil if the first must be sent alone.
  private static func run(
    _ queue: borrowing PendingTransmitFrames, from start: Int, _ exit: Egress,
    _ memory: borrowing FrameMemory
  ) -> CoalescedSegments? {
    // A veth does not segment, so a container's packet socket would see joined UDP as one datagram.
    let joinsUDP: Bool = exit.isUnderlay && exit.supportsUDPGSO
    // Outer headers were generated locally and need no verification.
    guard let run = queue.run(from: start, joinsUDP: joinsUDP, isChecked: !exit.isUnderlay, memory)
    else { return nil }
    return !exit.isUnderlay || isLongEnoughForUnderlay(count: run.count, size: run.size) ? run : nil
  }

  /// A generic XDP program on the veth peer would mistake a short GSO packet for one datagram. It
  /// passes long ones to the sockets, which segment them.
  static func isLongEnoughForUnderlay(count: Int, size: Int) -> Bool {
    (count &- 1) &* size > UMEM.frameLengthMax
  }

  private static func offloads(_ layout: OffloadHeaderOffsets, size: Int) -> clinux_offloads {
    let kind =
      layout.isUDP
      ? CLINUX_SEGMENTS_UDP : layout.isIPv6 ? CLINUX_SEGMENTS_TCP6 : CLINUX_SEGMENTS_TCP4
    return clinux_offloads(
      flags: 1, kind: UInt8(truncatingIfNeeded: kind),
      header_length: UInt16(truncatingIfNeeded: layout.headerLength),
      size: UInt16(truncatingIfNeeded: size),
      checksum_start: UInt16(truncatingIfNeeded: layout.transport),
      checksum_offset: UInt16(truncatingIfNeeded: layout.checksumOffset &- layout.transport))
  }
}

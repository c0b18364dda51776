// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Tables
internal import Wire
internal import XDP

/// Sends what is on a TX ring out of an interface, with frames in a row joined to large segments.
///
/// Nothing is copied here: a message's vectors point into the chunks.
///
/// Proof of safety: descriptors were written by this worker and lie in its memory. `gather` begins
/// a message only while there is room for it and for the most vectors that one can have. A tag
/// takes four bytes of the headroom that every frame has for outer headers.
@safe
struct SegmentOutbox: ~Copyable {
  /// Where frames go.
  struct Exit: BitwiseCopyable {
    /// A socket of `clinux_open_segments`.
    let descriptor: CInt
    let interface: Int32
    let isUnderlay: Bool
    /// Whether the kernel takes large segments of UDP.
    let joinsUDP: Bool
    /// The VLAN whose tag frames get; 0 for none.
    let tag: UInt16
  }

  private static var vectorCountMax: Int { 512 }

  private let vectors: UnsafeMutablePointer<iovec>
  private let messages: UnsafeMutablePointer<clinux_sent_segment>
  private var vectorCount: Int = 0
  private var messageCount: Int = 0

  init() {
    unsafe vectors = .allocate(capacity: Self.vectorCountMax)
    unsafe messages = .allocate(capacity: Int(CLINUX_SEGMENTS_MAX))
  }

  deinit {
    unsafe vectors.deallocate()
    unsafe messages.deallocate()
  }

  /// Empties the ring and frees its chunks; returns the system calls, and the frames that the
  /// kernel did not take.
  mutating func send(
    _ ring: inout ConsumerRing<XDPDescriptor>, by exit: Exit, memory: inout FrameMemory
  ) -> (calls: Int, lost: UInt64) {
    var result: (calls: Int, lost: UInt64) = (0, 0)
    while case let ready = Int(ring.refreshedReadyCount()), ready > 0 {
      let taken = gather(ring, ready: ready, exit, &memory)
      let lost = unsafe clinux_send_segments(
        exit.descriptor, exit.interface, vectors, messages,
        UInt32(truncatingIfNeeded: messageCount))
      result = (result.calls &+ 1, result.lost &+ UInt64(lost))
      for place in 0..<taken { memory.give(Self.piece(ring, place).address) }
      ring.advance(by: UInt32(truncatingIfNeeded: taken))
      ring.release()
    }
    return result
  }

  /// Makes the messages of one call; returns how many descriptors are in them.
  private mutating func gather(
    _ ring: borrowing ConsumerRing<XDPDescriptor>, ready: Int, _ exit: Exit,
    _ memory: inout FrameMemory
  ) -> Int {
    (vectorCount, messageCount) = (0, 0)
    var place = 0
    while place < ready, messageCount < CLINUX_SEGMENTS_MAX,
      vectorCount &+ SegmentRun.countMax < Self.vectorCountMax
    {
      var message = clinux_sent_segment()
      (message.first_vector, message.frame_count) = (UInt32(truncatingIfNeeded: vectorCount), 1)
      vectorCount &+= 1
      let first = Self.piece(ring, place)
      append(first, from: 0, memory)
      if let run = Self.run(ring, place..<ready, exit, memory) {
        for next in 1..<run.count {
          append(Self.piece(ring, place &+ next), from: run.layout.headerLength, memory)
        }
        var head = memory.mutableBytes(at: first.address, length: run.layout.headerLength)
        run.join(&head)
        message.offloads = Self.offloads(of: run)
        message.frame_count = UInt32(truncatingIfNeeded: run.count)
        place &+= run.count &- 1
      }
      if exit.tag != 0 { push(exit.tag, into: first, &message, &memory) }
      while ring.upcoming[place].options != 0, place &+ 1 < ready {
        place &+= 1
        append(Self.piece(ring, place), from: 0, memory)
      }
      place &+= 1
      message.vector_count = UInt32(truncatingIfNeeded: vectorCount) &- message.first_vector
      unsafe messages[messageCount] = message
      messageCount &+= 1
    }
    return place
  }

  /// Puts a tag behind the addresses of a message's first piece (IEEE 802.1Q, clause 9).
  private mutating func push(
    _ tag: UInt16, into first: Frame, _ message: inout clinux_sent_segment,
    _ memory: inout FrameMemory
  ) {
    let start = first.address &- 4
    unsafe vectors[Int(message.first_vector) &+ 1] = iovec(
      iov_base: memory.base + Int(start), iov_len: Int(first.length) &+ 4)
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

  @inline(__always)
  private static func piece(_ ring: borrowing ConsumerRing<XDPDescriptor>, _ place: Int) -> Frame {
    let descriptor = ring.upcoming[place]
    return Frame(address: UInt32(truncatingIfNeeded: descriptor.address), length: descriptor.length)
  }

  /// The frames from the first of these places on that go as one; nil if that one goes alone.
  private static func run(
    _ ring: borrowing ConsumerRing<XDPDescriptor>, _ places: Range<Int>, _ exit: Exit,
    _ memory: borrowing FrameMemory
  ) -> SegmentRun? {
    let first = memory.bytes(of: piece(ring, places.lowerBound))
    guard places.count > 1, ring.upcoming[places.lowerBound].options == 0,
      var run = SegmentRun(first), exit.joinsUDP || !run.layout.isUDP
    else { return nil }
    for place in (places.lowerBound &+ 1)..<places.upperBound {
      let next = memory.bytes(of: piece(ring, place))
      guard ring.upcoming[place].options == 0, let longer = run.continued(by: next, after: first)
      else { break }
      // Outer headers are our own. A station's frame that is damaged has to stay so.
      if !exit.isUnderlay {
        if run.count == 1, !isSound(first, run.layout) { break }
        if !isSound(next, run.layout) { break }
      }
      run = longer
    }
    // An XDP program in generic mode at the other end of a veth would take a short train for one
    // datagram; long ones it leaves to sockets, which cut them.
    if exit.isUnderlay, (run.count &- 1) &* run.size <= UMEM.frameLengthMax { return nil }
    return run.count > 1 ? run : nil
  }

  private static func isSound(_ frame: Span<UInt8>, _ layout: SegmentLayout) -> Bool {
    let pseudo = layout.pseudoSum(frame, dataLength: frame.count &- layout.headerLength)
    let sum = pseudo &+ longSum(frame.extracting(droppingFirst: layout.transport))
    return InternetChecksum.fold(sum) == .max
  }

  private static func offloads(of run: SegmentRun) -> clinux_offloads {
    let layout = run.layout
    let kind =
      layout.isUDP
      ? CLINUX_SEGMENTS_UDP : layout.isIPv6 ? CLINUX_SEGMENTS_TCP6 : CLINUX_SEGMENTS_TCP4
    return clinux_offloads(
      flags: 1, kind: UInt8(truncatingIfNeeded: kind),
      header_length: UInt16(truncatingIfNeeded: layout.headerLength),
      size: UInt16(truncatingIfNeeded: run.size),
      checksum_start: UInt16(truncatingIfNeeded: layout.transport),
      checksum_offset: UInt16(truncatingIfNeeded: layout.checksumPlace &- layout.transport))
  }
}

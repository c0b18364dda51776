// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet
internal import Telemetry
internal import Wire

/// What a queue sends through its sockets: how frames become messages.
///
/// Up to 64 datagrams at a time are taken from the queue: the window. Those of one flow that are
/// equally long become one message, which the kernel cuts again (UDP_SEGMENT): one walk through the
/// network stack for all of them. Nothing is copied on the way; the kernel reads the chunks.
/// Datagrams of one flow are sent in their order; those of different flows may overtake each other
/// within a window. What the kernel does not take yet stays in the window.
///
/// Proof of safety: the arrays have the capacities below as long as this value lives, and places in
/// them are counted up to those; frames are the worker's and lie in its memory.
@safe
struct UDPOutbox: ~Copyable {
  static var datagramCountMax: Int { Int(CLINUX_SENT_MAX) }
  static var pieceCountMax: Int { datagramCountMax * Frame.pieceCountMax }
  /// Datagrams, and bytes, that the kernel is given to be cut at most.
  private static var segmentCountMax: UInt32 { 64 }
  private static var cutLengthMax: UInt32 { 65_000 }

  let counters: CounterBlock
  // The window.
  private let datagrams: UnsafeMutablePointer<OutgoingDatagram>
  private var datagramCount = 0
  // The plan: messages, and their pieces in the messages' order, with the chunks they are in.
  let messages: UnsafeMutablePointer<OutgoingMessage>
  private(set) var messageCount = 0
  /// Messages before this one are done.
  var firstOpen = 0
  let pieces: UnsafeMutablePointer<iovec>
  private let chunks: UnsafeMutablePointer<UInt32>
  private var pieceCount = 0
  // The messages of one call, and which they are.
  let run: UnsafeMutablePointer<clinux_sent_datagrams>
  let runPlaces: UnsafeMutablePointer<Int>
  /// Whether something waits for the kernel.
  var isOwing = false
  /// Errors of earlier datagrams that the kernel told in this call of `transmit`.
  var reportCount = 0

  init(counters: CounterBlock) {
    self.counters = counters
    unsafe datagrams = .allocate(capacity: UDPOutbox.datagramCountMax)
    unsafe messages = .allocate(capacity: UDPOutbox.datagramCountMax)
    unsafe pieces = .allocate(capacity: UDPOutbox.pieceCountMax)
    unsafe chunks = .allocate(capacity: UDPOutbox.pieceCountMax)
    unsafe run = .allocate(capacity: UDPOutbox.datagramCountMax)
    unsafe runPlaces = .allocate(capacity: UDPOutbox.datagramCountMax)
  }

  deinit {
    unsafe datagrams.deallocate()
    unsafe messages.deallocate()
    unsafe pieces.deallocate()
    unsafe chunks.deallocate()
    unsafe run.deallocate()
    unsafe runPlaces.deallocate()
  }

  /// Sends what is in the queue, until that is empty or the kernel wants no more.
  ///
  /// Returns the number of system calls.
  mutating func transmit(
    from queue: inout FrameQueue, through sockets: inout UDPSockets, memory: inout FrameMemory
  ) -> Int {
    var calls = 0
    reportCount = 0
    while true {
      isOwing = false
      calls &+= send(through: &sockets, memory: &memory)
      guard !isOwing, queue.count > 0 else { return calls }
      take(from: &queue, sockets, memory: &memory)
      plan(&sockets, memory)
    }
  }

  /// Takes the next window from the queue; what is no datagram is counted, and its chunks are free.
  private mutating func take(
    from queue: inout FrameQueue, _ sockets: borrowing UDPSockets, memory: inout FrameMemory
  ) {
    let count = min(queue.count, UDPOutbox.datagramCountMax)
    datagramCount = 0
    for place in 0..<count {
      guard let datagram = read(queue[place], sockets, memory) else {
        counters.add(1, to: UDPCounter.transmitRefused.rawValue)
        memory.give(queue[place])
        continue
      }
      unsafe datagrams[datagramCount] = datagram
      datagramCount &+= 1
    }
    queue.removeFirst(count)
  }

  /// What the headers of a frame say; nil if it is not UDP, or longer than UDP allows.
  private func read(
    _ frame: Frame, _ sockets: borrowing UDPSockets, _ memory: borrowing FrameMemory
  ) -> OutgoingDatagram? {
    let head: Span<UInt8> = memory.bytes(of: frame)
    guard head.count >= UDPInbox.headerLength, frame.length <= Frame.lengthMax else { return nil }
    let (source, destination): (UnderlayAddress, UnderlayAddress)
    let (udp, mayFragment, trafficClass): (Int, Bool, UInt8)
    if head.loadUInt32(at: 12) >> 8 == 0x0800_45, head[23] == IPProtocol.udp {
      source = UnderlayAddress(head.loadIPv4Address(at: 26))
      destination = UnderlayAddress(head.loadIPv4Address(at: 30))
      (udp, mayFragment, trafficClass) = (34, head[20] & 0x40 == 0, head[15])
    } else if let packet = IPv6Opened(head, frameLength: Int(frame.length)),
      packet.nextHeader == IPProtocol.udp, packet.payloadLength >= UDPHeader.headerLength
    {
      (source, destination) = (packet.source, packet.destination)
      (udp, trafficClass) = (IPv6Ends.headerLength, packet.trafficClass)
      mayFragment = head.loadUInt16(at: 16) == IPv6Ends.fragmentableLabel
    } else {
      return nil
    }
    let ports: UInt32 = head.loadUInt32(at: udp)
    let socket = sockets.place(of: UInt16(truncatingIfNeeded: ports >> 16)) ?? 0
    return OutgoingDatagram(
      frame: frame,
      flow: UInt64(destination.digest) << 32 | UInt64(ports & 0xFFFF) << 16 | UInt64(ports >> 16),
      source: source, destination: destination,
      length: frame.length &- UInt32(truncatingIfNeeded: udp &+ UDPHeader.headerLength),
      mayFragment: mayFragment, trafficClass: trafficClass,
      socket: UInt8(truncatingIfNeeded: socket))
  }

  /// Makes messages of the window's datagrams.
  private mutating func plan(_ sockets: inout UDPSockets, _ memory: borrowing FrameMemory) {
    (messageCount, firstOpen, pieceCount) = (0, 0, 0)
    for place in 0..<datagramCount where unsafe !datagrams[place].isPlanned {
      let first = unsafe datagrams[place]
      unsafe messages[messageCount] = OutgoingMessage(
        sent: clinux_sent_datagrams(
          destination: clinux_address(first.destination), source: clinux_address(first.source),
          destination_port: first.destinationPort, segment_length: 0,
          first_piece: UInt32(pieceCount), piece_count: 0, traffic_class: first.trafficClass),
        flow: first.flow, length: 0, count: 0, socket: first.socket,
        mayFragment: first.mayFragment)
      append(place, memory)
      if place &+ 1 < datagramCount, sockets[Int(first.socket)].cuts(first.length) {
        join(first, from: place &+ 1, memory)
      }
      messageCount &+= 1
    }
  }

  /// Adds those of the datagrams from `start` on to the current message that go the same way as
  /// `first`, as far as its flow stays in order.
  private mutating func join(
    _ first: OutgoingDatagram, from start: Int, _ memory: borrowing FrameMemory
  ) {
    for place in start..<datagramCount {
      let next = unsafe datagrams[place]
      guard next.flow == first.flow, !next.isPlanned else { continue }
      let message = unsafe messages[messageCount]
      guard next.source == first.source, next.destination == first.destination,
        next.mayFragment == first.mayFragment,
        next.trafficClass == first.trafficClass, next.length <= first.length, next.length > 0,
        message.count < UDPOutbox.segmentCountMax,
        message.length &+ next.length <= UDPOutbox.cutLengthMax
      else { return }
      append(place, memory)
      unsafe messages[messageCount].sent.segment_length = UInt16(truncatingIfNeeded: first.length)
      if next.length < first.length { return }
    }
  }

  /// Adds a datagram of the window to the current message.
  private mutating func append(_ place: Int, _ memory: borrowing FrameMemory) {
    let datagram = unsafe datagrams[place]
    unsafe datagrams[place].isPlanned = true
    var header = datagram.headerLength
    var piece = memory.firstPiece(of: datagram.frame)
    repeat {
      unsafe pieces[pieceCount] = iovec(
        iov_base: memory.base + (Int(piece.address) &+ header), iov_len: Int(piece.length) &- header
      )
      unsafe chunks[pieceCount] = piece.address
      unsafe messages[messageCount].sent.piece_count &+= 1
      pieceCount &+= 1
      header = 0
    } while memory.advance(&piece)
    unsafe messages[messageCount].length &+= datagram.length
    unsafe messages[messageCount].count &+= 1
  }

  /// Gives the chunks of a message's next `count` pieces back.
  func complete(_ message: OutgoingMessage, pieces count: Int, memory: inout FrameMemory) {
    let first = Int(message.sent.first_piece)
    for index in first..<(first &+ count) {
      memory.give(unsafe chunks[index])
    }
  }
}

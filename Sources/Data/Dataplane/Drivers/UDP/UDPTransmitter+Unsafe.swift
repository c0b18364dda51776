// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet
internal import Telemetry
internal import Wire

/// Sends a queue's frames through its UDP sockets.
///
/// Frames are processed in windows of up to 64. Equal-length datagrams of a flow become one
/// UDP_SEGMENT message, which traverses the network stack once. The kernel reads the chunks
/// directly. Order is preserved within a flow but not between flows. Datagrams that the kernel
/// cannot take yet stay in the window.
///
/// Proof of safety: the arrays keep the capacities below for this value's lifetime, and indices
/// stay within them. The frames belong to the worker and lie in its memory. A message is sent only
/// with the iovecs assigned to it by `plan`.
@safe
struct UDPTransmitter: ~Copyable {
  static var datagramCountMax: Int { Int(CLINUX_SENT_MAX) }
  static var pieceCountMax: Int { datagramCountMax * Frame.pieceCountMax }
  /// The maximum number of segments in a GSO message.
  private static var segmentCountMax: UInt32 { 64 }
  private static var cutLengthMax: UInt32 { 65_000 }
  /// The TTL of a header that asks for none in particular.
  private static var usualTimeToLive: UInt8 { 64 }

  let counters: CounterBlock
  // The window.
  private let datagrams: UnsafeMutablePointer<OutgoingDatagram>
  private var datagramCount = 0
  // The planned messages, their iovecs in order, and the chunk of each iovec.
  let messages: UnsafeMutablePointer<OutgoingMessage>
  private(set) var messageCount = 0
  /// The index of the first unfinished message.
  var firstOpen = 0
  let pieces: UnsafeMutablePointer<iovec>
  /// The frame memory offset of each iovec's buffer, for freeing its chunk after sending.
  private let chunks: UnsafeMutablePointer<UInt32>
  private var pieceCount = 0
  /// The messages of one system call.
  let run: UnsafeMutablePointer<clinux_sent_datagrams>
  /// The index in `messages` of each entry of `run`.
  let runPlaces: UnsafeMutablePointer<Int>
  /// Whether sending stopped early and must be retried.
  var hasPendingWork = false
  /// Asynchronous errors reported during the current `transmit`.
  var reportCount = 0

  init(counters: CounterBlock) {
    self.counters = counters
    unsafe datagrams = .allocate(capacity: UDPTransmitter.datagramCountMax)
    unsafe messages = .allocate(capacity: UDPTransmitter.datagramCountMax)
    unsafe pieces = .allocate(capacity: UDPTransmitter.pieceCountMax)
    unsafe chunks = .allocate(capacity: UDPTransmitter.pieceCountMax)
    unsafe run = .allocate(capacity: UDPTransmitter.datagramCountMax)
    unsafe runPlaces = .allocate(capacity: UDPTransmitter.datagramCountMax)
  }

  deinit {
    unsafe datagrams.deallocate()
    unsafe messages.deallocate()
    unsafe pieces.deallocate()
    unsafe chunks.deallocate()
    unsafe run.deallocate()
    unsafe runPlaces.deallocate()
  }

  /// Sends until the queue is empty or the socket would block. Returns the number of system calls.
  mutating func transmit(
    from queue: inout PendingTransmitFrames, through sockets: inout UDPSockets,
    memory: inout FrameMemory
  ) -> Int {
    var calls = 0
    reportCount = 0
    while true {
      hasPendingWork = false
      calls &+= send(through: &sockets, memory: &memory)
      guard !hasPendingWork, queue.count > 0 else { return calls }
      take(from: &queue, sockets, memory: &memory)
      plan(&sockets, memory)
    }
  }

  /// Dequeues the next window, dropping and counting frames that are not valid UDP.
  private mutating func take(
    from queue: inout PendingTransmitFrames, _ sockets: borrowing UDPSockets,
    memory: inout FrameMemory
  ) {
    let count = min(queue.count, UDPTransmitter.datagramCountMax)
    datagramCount = 0
    for place in 0..<count {
      guard let datagram = read(queue[place], sockets, memory) else {
        counters.add(1, to: UDPCounter.transmitInvalid.rawValue)
        memory.give(queue[place])
        continue
      }
      unsafe datagrams[datagramCount] = datagram
      datagramCount &+= 1
    }
    queue.removeFirst(count)
  }

  /// Parses a frame's outer headers. Returns nil if it is not UDP or is too long.
  private func read(
    _ frame: Frame, _ sockets: borrowing UDPSockets, _ memory: borrowing FrameMemory
  ) -> OutgoingDatagram? {
    let head: Span<UInt8> = memory.bytes(of: frame)
    guard head.count >= UDPReceiveBuffer.headerLength, frame.length <= Frame.lengthMax else {
      return nil
    }
    let (source, destination): (UnderlayAddress, UnderlayAddress)
    let (udp, mayFragment, trafficClass): (Int, Bool, UInt8)
    if head.loadUInt32(at: 12) >> 8 == 0x0800_45, head[23] == IPProtocol.udp {
      source = UnderlayAddress(head.loadIPv4Address(at: 26))
      destination = UnderlayAddress(head.loadIPv4Address(at: 30))
      (udp, mayFragment, trafficClass) = (34, head[20] & 0x40 == 0, head[15])
    } else if let packet = ParsedIPv6(head, frameLength: Int(frame.length)),
      packet.nextHeader == IPProtocol.udp, packet.payloadLength >= UDPHeader.headerLength
    {
      (source, destination) = (packet.source, packet.destination)
      (udp, trafficClass) = (OuterIPv6Addresses.headerLength, packet.trafficClass)
      mayFragment = head.loadUInt16(at: 16) == OuterIPv6Addresses.fragmentableLabel
    } else {
      return nil
    }
    let ports: UInt32 = head.loadUInt32(at: udp)
    let isVXLAN: Bool = head.count >= udp &+ 12 && head.loadUInt32(at: udp &+ 8) == 0x0800_0000
    let (exit, extraHops): (UDPExit, UInt8) = sockets.exit(
      from: UInt16(truncatingIfNeeded: ports >> 16), isVXLAN: isVXLAN, mayFragment: mayFragment)
    let timeToLive: UInt8 = head[destination.isIPv6 ? 21 : 22] &+ extraHops
    // The lanes of a local frame stream need no marks, and share GSO messages without them.
    let isUsual: Bool = timeToLive == Self.usualTimeToLive || source == destination
    return OutgoingDatagram(
      frame: frame,
      flow: UInt64(destination.digest) << 32 | UInt64(ports & 0xFFFF) << 16 | UInt64(ports >> 16),
      source: source, destination: destination,
      length: frame.length &- UInt32(truncatingIfNeeded: udp &+ UDPHeader.headerLength),
      exit: exit, trafficClass: trafficClass, timeToLive: isUsual ? 0 : timeToLive)
  }

  /// Groups the window's datagrams into messages.
  private mutating func plan(_ sockets: inout UDPSockets, _ memory: borrowing FrameMemory) {
    (messageCount, firstOpen, pieceCount) = (0, 0, 0)
    for place in 0..<datagramCount where unsafe !datagrams[place].isPlanned {
      let first = unsafe datagrams[place]
      unsafe messages[messageCount] = OutgoingMessage(
        sent: clinux_sent_datagrams(
          destination: clinux_address(first.destination), source: clinux_address(first.source),
          destination_port: first.destinationPort, segment_length: 0,
          first_piece: UInt32(pieceCount), piece_count: 0, traffic_class: first.trafficClass,
          time_to_live: first.timeToLive),
        flow: first.flow, length: 0, count: 0, exit: first.exit)
      append(place, memory)
      if place &+ 1 < datagramCount, sockets[Int(first.exit.socket)].cuts(first.length) {
        join(first, from: place &+ 1, memory)
      }
      messageCount &+= 1
    }
  }

  /// Adds datagrams from `start` that match `first` to the current message, without reordering the
  /// flow.
  private mutating func join(
    _ first: OutgoingDatagram, from start: Int, _ memory: borrowing FrameMemory
  ) {
    for place in start..<datagramCount {
      let next = unsafe datagrams[place]
      guard next.flow == first.flow, !next.isPlanned else { continue }
      let message = unsafe messages[messageCount]
      guard next.source == first.source, next.destination == first.destination,
        next.exit == first.exit, next.timeToLive == first.timeToLive,
        next.trafficClass == first.trafficClass, next.length <= first.length, next.length > 0,
        message.count < UDPTransmitter.segmentCountMax,
        message.length &+ next.length <= UDPTransmitter.cutLengthMax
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
    var piece = memory.firstBuffer(of: datagram.frame)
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

  /// Frees the chunks of a message's next `count` iovecs.
  func complete(_ message: OutgoingMessage, pieces count: Int, memory: inout FrameMemory) {
    let first = Int(message.sent.first_piece)
    for index in first..<(first &+ count) {
      memory.give(unsafe chunks[index])
    }
  }

  /// Sends unfinished messages until the socket would block. Returns the number of system calls.
  mutating func send(through sockets: inout UDPSockets, memory: inout FrameMemory) -> Int {
    var calls = 0
    while !hasPendingWork {
      while firstOpen < messageCount, unsafe messages[firstOpen].isDone { firstOpen &+= 1 }
      guard firstOpen < messageCount else { break }
      if unsafe messages[firstOpen].isSplit {
        calls &+= sendSplit(firstOpen, through: &sockets, memory: &memory)
      } else {
        sendRun(through: &sockets, memory: &memory)
        calls &+= 1
      }
    }
    return calls
  }

  /// Sends, in one system call, the messages with the same exit as the first, without reordering
  /// any flow.
  private mutating func sendRun(through sockets: inout UDPSockets, memory: inout FrameMemory) {
    let count = gatherRun()
    let exit: UDPExit = unsafe messages[firstOpen].exit
    let (place, descriptor): (Int, CInt) = (Int(exit.socket), sockets.descriptor(for: exit))
    let result = unsafe clinux_send_datagrams(
      descriptor, run, UInt32(truncatingIfNeeded: count), pieces)
    guard result > 0 else {
      return refuse(firstOpen, error: -result, through: &sockets, memory: &memory)
    }
    for index in 0..<min(Int(result), count) {
      let message = unsafe messages[runPlaces[index]]
      if message.sent.segment_length > 0 { sockets[place].recordGSOSuccess() }
      complete(message, pieces: Int(message.sent.piece_count), memory: &memory)
      unsafe messages[runPlaces[index]].isDone = true
    }
    // A partial send reports no error. Drain the error queue, which would keep the worker awake.
    if result < count { _ = clinux_take_errors(descriptor) }
  }

  /// Collects the messages for one system call and returns their count.
  ///
  /// A skipped message blocks later ones of its flow through a hashed bitmap. Collisions are
  /// harmless.
  private func gatherRun() -> Int {
    let first = unsafe messages[firstOpen]
    var passed: UInt64 = 0
    var count = 0
    for place in firstOpen..<messageCount {
      let message = unsafe messages[place]
      guard !message.isDone else { continue }
      let flow = UInt64(1) << ((message.flow &* 0x9E37_79B9_7F4A_7C15) >> 58)
      if message.exit == first.exit, !message.isSplit, passed & flow == 0 {
        unsafe run[count] = message.sent
        unsafe runPlaces[count] = place
        count &+= 1
      } else {
        passed |= flow
      }
    }
    return count
  }

  /// Asynchronous errors that one `transmit` handles before yielding to other queues.
  private static var reportCountMax: Int { 64 }

  /// Returns whether the error stems from an ICMP report about an earlier datagram, so that the
  /// send should be retried.
  private mutating func isAsynchronousError(_ error: CInt, _ descriptor: CInt) -> Bool {
    guard error != ENOBUFS, clinux_take_errors(descriptor) > 0 else { return false }
    reportCount &+= 1
    hasPendingWork = reportCount >= UDPTransmitter.reportCountMax
    return true
  }

  private func recordLoss(of count: UInt32, _ error: CInt) {
    let counter: UDPCounter = error == ENOBUFS ? .transmitDropped : .transmitRefused
    counters.add(UInt64(count), to: counter.rawValue)
  }

  /// Handles a send error by retrying later, falling back to single datagrams or dropping the
  /// message.
  private mutating func refuse(
    _ place: Int, error: CInt, through sockets: inout UDPSockets, memory: inout FrameMemory
  ) {
    guard !UDPTransmitter.isPassing(error) else {
      hasPendingWork = true
      return
    }
    let message = unsafe messages[place]
    guard !isAsynchronousError(error, sockets.descriptor(for: message.exit)) else { return }
    let mayBeForCutting = error == EINVAL || error == EIO || error == EMSGSIZE
    if message.sent.segment_length > 0, mayBeForCutting {
      unsafe messages[place].isSplit = true
      // GSO fails on routes that transform packets, such as IPsec.
      if error == EIO { sockets[Int(message.exit.socket)].recordGSOFailure() }
      unsafe messages[place].mayBeTooLong = error != EIO
      return
    }
    recordLoss(of: message.count, error)
    complete(message, pieces: Int(message.sent.piece_count), memory: &memory)
    unsafe messages[place].isDone = true
  }

  /// Returns whether an error is transient.
  ///
  /// ENOBUFS is not: it is a congestion drop, and waiting for that interface would block other
  /// traffic.
  private static func isPassing(_ error: CInt) -> Bool {
    error == EAGAIN || error == ENOMEM || error == EINTR
  }

  /// Sends the datagrams of a message one by one; returns the number of system calls.
  private mutating func sendSplit(
    _ place: Int, through sockets: inout UDPSockets, memory: inout FrameMemory
  ) -> Int {
    var calls = 0
    while unsafe messages[place].count > 0 {
      let message = unsafe messages[place]
      let length = min(UInt32(message.sent.segment_length), message.length)
      let pieceCount = firstPieceCount(of: message, length: length)
      unsafe run[0] = message.sent
      unsafe run[0].segment_length = 0
      unsafe run[0].piece_count = UInt32(truncatingIfNeeded: pieceCount)
      let socket: CInt = sockets.descriptor(for: message.exit)
      let result = unsafe clinux_send_datagrams(socket, run, 1, pieces)
      calls &+= 1
      if result < 0 {
        hasPendingWork = UDPTransmitter.isPassing(-result)
        guard !hasPendingWork, !isAsynchronousError(-result, socket) else { return calls }
        recordLoss(of: 1, -result)
      }
      if message.mayBeTooLong, result > 0 || result == -EMSGSIZE {
        sockets[Int(message.exit.socket)].recordGSOSizeRejected(UInt32(message.sent.segment_length))
      }
      complete(message, pieces: pieceCount, memory: &memory)
      unsafe messages[place].sent.first_piece &+= UInt32(truncatingIfNeeded: pieceCount)
      unsafe messages[place].sent.piece_count &-= UInt32(truncatingIfNeeded: pieceCount)
      unsafe messages[place].length &-= length
      unsafe messages[place].count &-= 1
    }
    unsafe messages[place].isDone = true
    return calls
  }

  /// Returns the number of iovecs in a message's first datagram.
  private func firstPieceCount(of message: OutgoingMessage, length: UInt32) -> Int {
    var count = 0
    var found = 0
    while found < Int(length), count < Int(message.sent.piece_count) {
      found &+= unsafe pieces[Int(message.sent.first_piece) &+ count].iov_len
      count &+= 1
    }
    return count
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Inet
internal import Telemetry
internal import Wire

/// What a queue's sockets received, and how it becomes frames.
///
/// The kernel writes messages into large buffers, because one of them can be many datagrams that it
/// joined. From there they are copied into chunks, a batch at a time, each datagram behind headers
/// that say where it came from and where it was sent to. What finds no chunk stays for a later
/// breath; only what has waited for thousands of them is given up, so that nothing that needs more
/// chunks than there are can stop the port.
///
/// Proof of safety: `buffers` has `length` bytes as long as the queue's owner keeps them, and the
/// kernel tells at most what a buffer holds.
@safe
struct UDPReceiveBuffer: ~Copyable {
  /// Bytes of the buffers.
  static var length: Int { messageCountMax * bufferLength }
  /// Bytes of the headers in front of a datagram: Ethernet, IPv4 and UDP.
  static var headerLength: Int { 42 }
  /// The longest datagram, without its header.
  static var datagramLengthMax: UInt32 { 65_507 }
  private static var messageCountMax: Int { Int(CLINUX_RECEIVED_MAX) }
  private static var bufferLength: Int { 1 << 16 }
  /// Looks at the sockets that found nothing, after which only every eighth breath looks.
  private static var emptyReadsMax: UInt32 { 64 }
  private static var sparsenessMask: UInt32 { 7 }
  /// Breaths that a datagram waits for chunks.
  private static var timeout: UInt32 { 4096 }

  private let buffers: UnsafeMutableRawPointer
  private let messages: UnsafeMutablePointer<clinux_received_datagrams>
  private let counters: CounterBlock
  /// Messages in the buffers.
  private var messageCount = 0
  /// The message that is next.
  private var message = 0
  /// Where in it the next datagram begins.
  private var offset: UInt32 = 0
  /// The UDP port whose socket received the messages.
  private var udpPort: UInt16 = 0
  /// The place of the socket that is asked next.
  private var place = 0
  private var emptyReads: UInt32 = 0
  private var waited: UInt32 = 0
  /// Whether a datagram waits for chunks.
  var isStarved: Bool { waited > 0 }

  @unsafe
  init(buffers: UnsafeMutableRawPointer, counters: CounterBlock) {
    unsafe self.buffers = buffers
    self.counters = counters
    unsafe messages = .allocate(capacity: UDPReceiveBuffer.messageCountMax)
    unsafe messages.initialize(
      repeating: clinux_received_datagrams(), count: UDPReceiveBuffer.messageCountMax)
  }

  deinit { unsafe messages.deallocate() }

  /// Whether all was drawn that the sockets gave.
  var isEmpty: Bool { message == messageCount }

  /// Has the next `receive` ask the sockets.
  mutating func wake() { emptyReads = 0 }

  /// As `WorkerQueue.receive`; asks the sockets for more if there is nothing.
  mutating func receive(
    from sockets: borrowing UDPSockets, into batch: inout Batch, memory: inout FrameMemory
  ) -> UInt64? {
    batch.count = 0
    if isEmpty {
      guard isPollDue() else { return nil }
      receiveMessages(sockets)
      guard messageCount > 0 else { return nil }
    }
    return unpack(into: &batch, memory: &memory)
  }

  /// Sockets that were silent for long are not asked in every breath: a call costs as much as a
  /// few frames, which others may be waiting to be carried.
  private mutating func isPollDue() -> Bool {
    guard emptyReads >= UDPReceiveBuffer.emptyReadsMax else { return true }
    emptyReads &+= 1
    return emptyReads & UDPReceiveBuffer.sparsenessMask == 0
  }

  /// Receives from the first socket, in turn, that has something.
  private mutating func receiveMessages(_ sockets: borrowing UDPSockets) {
    message = 0
    offset = 0
    messageCount = 0
    for _ in 0..<sockets.placeCount {
      place = place &+ 1 < sockets.placeCount ? place &+ 1 : 0
      let socket = sockets[place]
      guard socket.descriptor >= 0 else { continue }
      let count = unsafe clinux_receive_datagrams(
        socket.descriptor, buffers, UDPReceiveBuffer.bufferLength, messages,
        UInt32(UDPReceiveBuffer.messageCountMax))
      guard count > 0 else { continue }
      messageCount = min(Int(count), UDPReceiveBuffer.messageCountMax)
      udpPort = socket.udpPort
      emptyReads = 0
      return
    }
    if emptyReads < UDPReceiveBuffer.emptyReadsMax { emptyReads &+= 1 }
  }

  /// Copies datagrams out of the buffers until the batch is full or chunks are missing; returns the
  /// frames' bytes.
  private mutating func unpack(into batch: inout Batch, memory: inout FrameMemory) -> UInt64 {
    var bytes: UInt64 = 0
    // By chunks, so that long datagrams do not take them all.
    var room = Batch.capacity
    while message < messageCount, room > 0 {
      guard isSound else {
        counters.add(1, to: UDPCounter.receiveDropped.rawValue)
        stepOverMessage()
        continue
      }
      let (length, headerLength) = (
        Int(datagramLength), UDPReceiveBuffer.headerLength &+ extraLength
      )
      guard let frame = memory.takeChain(length: headerLength &+ length) else {
        if batch.count == 0 { waitForChunks() }
        break
      }
      var head = memory.mutableBytes(at: frame.address, length: headerLength)
      writeHeaders(into: &head, length: length)
      let source = unsafe buffers + (message &* UDPReceiveBuffer.bufferLength &+ Int(offset))
      unsafe memory.scatter(source, count: length, into: frame, at: headerLength)
      batch.append(frame)
      bytes &+= UInt64(frame.length)
      room &-= frame.pieceCount
      stepOver()
    }
    return bytes
  }

  /// Counts a breath in which not one datagram found its chunks; gives it up after many.
  private mutating func waitForChunks() {
    waited &+= 1
    guard waited >= UDPReceiveBuffer.timeout else { return }
    counters.add(1, to: UDPCounter.receiveDropped.rawValue)
    stepOver()
  }

  /// Whether the message has come as a whole, in datagrams that have a length that can be told.
  private var isSound: Bool {
    let current = unsafe messages[message]
    return !current.is_cut && current.length <= UDPReceiveBuffer.bufferLength
      && datagramLength <= UDPReceiveBuffer.datagramLengthMax &- UInt32(extraLength)
  }

  /// Bytes by which the message's headers are longer than those of IPv4.
  private var extraLength: Int {
    UnderlayAddress(unsafe messages[message].source).isIPv6 ? IPv6AddressPair.extraLength : 0
  }

  /// Bytes of the next datagram.
  private var datagramLength: UInt32 {
    let current = unsafe messages[message]
    let rest = current.length &- offset
    return current.segment_length == 0 ? rest : min(rest, UInt32(current.segment_length))
  }

  private mutating func stepOver() {
    waited = 0
    offset &+= datagramLength
    if unsafe offset >= messages[message].length { stepOverMessage() }
  }

  private mutating func stepOverMessage() {
    offset = 0
    message &+= 1
  }

  /// Writes headers for a datagram of `length` bytes of the current message.
  @_lifetime(bytes: copy bytes)
  private func writeHeaders(into bytes: inout MutableSpan<UInt8>, length: Int) {
    let current = unsafe messages[message]
    let (source, local) = (UnderlayAddress(current.source), UnderlayAddress(current.local))
    if let source: IPv4Address = source.ipv4 {
      EthernetFields(destination: .zero, source: .zero, etherType: .ipv4).encode(into: &bytes)
      var header = IPv4Fields(
        source: source, destination: IPv4Address(bits: local.digest),
        protocolNumber: IPProtocol.udp, payloadLength: length &+ 8)
      header.dscpAndECN = current.traffic_class
      header.encode(into: &bytes, at: 14)
    } else {
      IPv6AddressPair(source: source.mapped, destination: local.mapped).writeReceived(
        into: &bytes, datagramLength: UInt16(truncatingIfNeeded: length &+ 8),
        trafficClass: current.traffic_class)
    }
    UDPFields(
      sourcePort: current.source_port, destinationPort: udpPort,
      length: UInt16(truncatingIfNeeded: length &+ 8)
    ).encode(into: &bytes, at: 34 &+ extraLength)
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Inet
internal import Telemetry
internal import Wire

/// Receives from a queue's UDP sockets and converts the datagrams into frames.
///
/// The buffers are large because a UDP GRO message can hold many datagrams. Each datagram is copied
/// into chunks behind synthesised Ethernet, IP and UDP headers. If chunks run out it waits, but is
/// dropped after `timeout` iterations so that it cannot block the port.
///
/// Proof of safety: `buffers` has `length` bytes for the lifetime of the queue's owner, and
/// reported lengths never exceed a buffer.
@safe
struct UDPReceiveBuffer: ~Copyable {
  static var length: Int { messageCountMax * bufferLength }
  /// The combined length of the Ethernet, IPv4 and UDP headers.
  static var headerLength: Int { 42 }
  /// The maximum UDP payload length.
  static var datagramLengthMax: UInt32 { 65_507 }
  private static var messageCountMax: Int { Int(CLINUX_RECEIVED_MAX) }
  private static var bufferLength: Int { 1 << 16 }
  /// Consecutive empty reads after which the sockets are polled only every eighth iteration.
  private static var emptyReadsMax: UInt32 { 64 }
  private static var sparsenessMask: UInt32 { 7 }
  /// Iterations that a datagram may wait for free chunks.
  private static var timeout: UInt32 { 4096 }

  private let buffers: UnsafeMutableRawPointer
  private let messages: UnsafeMutablePointer<clinux_received_datagrams>
  private let counters: CounterBlock
  private var messageCount = 0
  /// The index of the next message.
  private var message = 0
  /// The offset of the next datagram within that message.
  private var offset: UInt32 = 0
  /// The UDP port whose socket received the messages.
  private var udpPort: UInt16 = 0
  /// The round-robin index of the last socket read.
  private var place = 0
  private var emptyReads: UInt32 = 0
  /// Iterations for which the next datagram has waited for free chunks.
  private var waited: UInt32 = 0
  /// Whether a datagram is waiting for free chunks.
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

  var isEmpty: Bool { message == messageCount }

  /// Reads the sockets only rarely until `wake`, because most wakeups are for other ports.
  mutating func park() { emptyReads = Self.emptyReadsMax }

  /// Forces the next `receive` to read the sockets.
  mutating func wake() { emptyReads = 0 }

  /// Implements `WorkerQueue.receive`, reading the sockets when the buffers are empty.
  mutating func receive(
    from sockets: inout UDPSockets, into batch: inout Batch, memory: inout FrameMemory
  ) -> UInt64? {
    if isEmpty {
      guard isPollDue() else { return nil }
      receiveMessages(&sockets)
      guard messageCount > 0 else { return nil }
    }
    return unpack(into: &batch, memory: &memory)
  }

  /// Throttles reads of idle sockets, because a system call costs as much as forwarding a few
  /// frames.
  private mutating func isPollDue() -> Bool {
    guard emptyReads >= UDPReceiveBuffer.emptyReadsMax else { return true }
    emptyReads &+= 1
    return emptyReads & UDPReceiveBuffer.sparsenessMask == 0
  }

  /// Reads from the next non-empty socket in round-robin order.
  private mutating func receiveMessages(_ sockets: inout UDPSockets) {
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

  /// Copies datagrams into the batch until it is full or chunks run out. Returns the byte count.
  private mutating func unpack(into batch: inout Batch, memory: inout FrameMemory) -> UInt64 {
    var bytes: UInt64 = 0
    // Counted in chunks, so that long datagrams cannot exhaust them.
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
      guard let frame = memory.allocateFrame(length: headerLength &+ length) else {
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

  /// Counts an iteration without free chunks and drops the datagram on timeout.
  private mutating func waitForChunks() {
    waited &+= 1
    guard waited >= UDPReceiveBuffer.timeout else { return }
    counters.add(1, to: UDPCounter.receiveDropped.rawValue)
    stepOver()
  }

  /// Whether the current message is untruncated and its datagram length is valid.
  private var isSound: Bool {
    let current = unsafe messages[message]
    return !current.is_cut && current.length <= UDPReceiveBuffer.bufferLength
      && datagramLength <= UDPReceiveBuffer.datagramLengthMax &- UInt32(extraLength)
  }

  /// The additional header length if the current message is IPv6, otherwise 0.
  private var extraLength: Int {
    UnderlayAddress(unsafe messages[message].source).isIPv6 ? OuterIPv6Addresses.extraLength : 0
  }

  /// The payload length of the next datagram.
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
      OuterIPv6Addresses(source: source.mapped, destination: local.mapped).writeReceived(
        into: &bytes, datagramLength: UInt16(truncatingIfNeeded: length &+ 8),
        trafficClass: current.traffic_class)
    }
    UDPFields(
      sourcePort: current.source_port, destinationPort: udpPort,
      length: UInt16(truncatingIfNeeded: length &+ 8)
    ).encode(into: &bytes, at: 34 &+ extraLength)
  }
}

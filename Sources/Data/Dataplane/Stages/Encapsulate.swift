// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// Prepends VXLAN headers in place to frames for remote endpoints.
///
/// Sleeve, encrypted and oversized frames only get a verdict and are handled by `OutputStage`.
public enum EncapsulateStage {
  /// Encapsulates every frame whose verdict is an endpoint.
  @inline(__always)
  public static func process(
    _ batch: inout Batch, memory: inout FrameMemory, snapshot: ForwardingSnapshot
  ) {
    if batch.isOneConversation, batch.verdicts[0].isForEndpoint,
      processRun(&batch, memory: &memory, snapshot: snapshot) == batch.count
    {
      return
    }
    for index in batch.rows where batch.verdicts[index].isForEndpoint {
      let endpoint = Location(bits: batch.verdicts[index].bits).endpoint
      batch.verdicts[index] = encapsulate(
        &batch.frames[index], for: endpoint, memory: &memory, snapshot: snapshot)
    }
  }

  /// Handles the leading frames that go to one endpoint and need nothing special, with one record
  /// lookup. Returns their count. The first frame's verdict must be an endpoint.
  @inline(never)
  private static func processRun(
    _ batch: inout Batch, memory: inout FrameMemory, snapshot: ForwardingSnapshot
  ) -> Int {
    let (verdict, end): (Verdict, Int) = (batch.verdicts[0], batch.rows.upperBound)
    let receiver = Location(bits: verdict.bits)
    guard let record: EndpointRecord = snapshot.record(of: receiver), record.isResolved else {
      return 0
    }
    var row: Int = 0
    guard record.sealing == EndpointRecord.noKey else {
      while row < end, batch.verdicts[row] == verdict, case let frame = batch.frames[row],
        frame.length <= record.frameLengthMax, !memory.mayBeSYN(frame)
      {
        batch.verdicts[row] = .pack(receiver.endpoint)
        row &+= 1
      }
      return row
    }
    while row < end, batch.verdicts[row] == verdict, case let frame = batch.frames[row],
      frame.length <= record.innerLengthMax, frame.length >= HeaderWords.length,
      let hash: UInt32 = flowHash(memory.leadingWords(of: frame)),
      !isTCP(frame, in: memory) || !memory.mayBeSYN(frame),
      !memory.mayPassClass(frame, by: record.template)
    {
      batch.frames[row] = prepend(record.template, to: frame, outerSourcePort(hash), &memory)
      batch.verdicts[row] = .forward(Location(record.port))
      row &+= 1
    }
    return row
  }

  /// Writes the outer headers before a frame, and returns the packet.
  @inline(__always)
  private static func prepend(
    _ template: VXLANTemplate, to frame: Frame, _ sourcePort: UInt16, _ memory: inout FrameMemory
  ) -> Frame {
    let headerLength = UInt32(VXLANTemplate.length)
    let packet = Frame(address: frame.address &- headerLength, length: frame.length &+ headerLength)
    var header = memory.mutableBytes(at: packet.address, length: VXLANTemplate.length)
    template.write(into: &header, innerLength: Int(frame.length), sourcePort: sourcePort)
    return packet
  }

  /// The frame must be IPv4, whose byte 23 is the protocol.
  @inline(__always)
  private static func isTCP(_ frame: Frame, in memory: borrowing FrameMemory) -> Bool {
    UInt8(memory.word(of: frame, at: 16) >> 56) == IPProtocol.tcp
  }

  /// Encapsulates one frame. Returns the underlay port, or a `pack`, `tooLong` or `drop` verdict.
  @inline(__always)
  static func encapsulate(
    _ frame: inout Frame, for endpoint: EndpointIndex, memory: inout FrameMemory,
    snapshot: ForwardingSnapshot
  ) -> Verdict {
    // Hash before loading the record, so that the record stays in registers.
    let port = outerSourcePort(hashAndClamp(frame, for: endpoint, &memory, snapshot))
    let endpoints = snapshot.endpoints
    guard Int(endpoint.number) < endpoints.count else { return .drop(.nextHopUnresolved) }
    let record = endpoints[Int(endpoint.number)]
    // No frame fits `innerLengthMax` unless the endpoint uses unencrypted VXLAN over IPv4, so one
    // comparison catches all special cases.
    guard frame.length <= record.innerLengthMax else {
      return otherwise(&frame, from: port, for: endpoint, &memory, snapshot)
    }
    let hasClass: Bool = memory.mayPassClass(frame, by: record.template)
    frame = prepend(record.template, to: frame, port, &memory)
    guard !hasClass else { return copyClass(of: frame, for: endpoint, &memory, snapshot) }
    return .forward(Location(record.port))
  }

  /// Finishes `encapsulate` for a frame with ECN or DSCP. Reloads the record so that the fast path
  /// need not preserve it across a call.
  @inline(never)
  private static func copyClass(
    of packet: Frame, for endpoint: EndpointIndex, _ memory: inout FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    let record: EndpointRecord = snapshot.endpoints[Int(endpoint.number)]
    memory.copyClass(
      record.template.copiedClass, outwardsOf: packet, headerLength: VXLANTemplate.length)
    return .forward(Location(record.port))
  }

  /// Encapsulates a frame on behalf of the peer `source`, or of this host if nil.
  @inline(__always)
  static func encapsulate(
    _ frame: inout Frame, for endpoint: EndpointIndex, of source: ShortID?,
    memory: inout FrameMemory, snapshot: ForwardingSnapshot
  ) -> Verdict {
    let verdict = encapsulate(&frame, for: endpoint, memory: &memory, snapshot: snapshot)
    guard let source, verdict.isForPort, !snapshot.endpoints[Int(endpoint.number)].isUnattended
    else { return verdict }
    // Replace this host's short ID, which the template contains.
    guard !memory.isIPv6(frame) else {
      memory.setSource(source, overIPv6: frame)
      return verdict
    }
    let offset = VXLANTemplate.length - VXLANHeader.length
    var header = memory.mutableBytes(
      at: frame.address &+ UInt32(offset), length: VXLANHeader.length)
    if var vxlan = VXLANWriter(&header) {
      vxlan.network = VirtualNetwork(from: source, to: vxlan.network.destination)
    }
    return verdict
  }

  /// Returns the flow hash and clamps the MSS of a SYN. Both read the same header words.
  @inline(__always)
  private static func hashAndClamp(
    _ frame: Frame, for endpoint: EndpointIndex, _ memory: inout FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) -> UInt32 {
    if frame.length >= HeaderWords.length, let hash = flowHash(memory.leadingWords(of: frame)) {
      guard isTCP(frame, in: memory), memory.mayBeSYN(frame) else { return hash }
      clamp(frame, for: endpoint, memory: &memory, snapshot: snapshot)
      return hash
    }
    if memory.mayBeSYN(frame) { clamp(frame, for: endpoint, memory: &memory, snapshot: snapshot) }
    return memory.flowHash(of: frame)
  }

  /// Clamps the TCP MSS to the endpoint's path MTU.
  @inline(never)
  private static func clamp(
    _ frame: Frame, for endpoint: EndpointIndex, memory: inout FrameMemory,
    snapshot: ForwardingSnapshot
  ) {
    let endpoints = snapshot.endpoints
    guard Int(endpoint.number) < endpoints.count else { return }
    memory.clampSegmentSize(of: frame, to: endpoints[Int(endpoint.number)].frameLengthMax)
  }

  /// Slow path for oversized frames and for endpoints that do not use unencrypted VXLAN over IPv4.
  ///
  /// Sleeve sends every frame that fits the MTU with DF. Weave Net clears DF for fragmentable and
  /// non-IPv4 frames, but accepts both. Keeping DF lets those frames share datagrams and use the
  /// fast port. If the path MTU shrinks, they are lost until the next MTU probe fails, like any DF
  /// packet.
  @inline(never)
  private static func otherwise(
    _ frame: inout Frame, from port: UInt16, for endpoint: EndpointIndex,
    _ memory: inout FrameMemory, _ snapshot: ForwardingSnapshot
  ) -> Verdict {
    let record = snapshot.endpoints[Int(endpoint.number)]
    guard record.isResolved else { return .drop(.nextHopUnresolved) }
    guard frame.length <= record.frameLengthMax else { return .tooLong(endpoint) }
    guard record.template.isIPv6, record.overlay == .vxlan, record.sealing == EndpointRecord.noKey
    else { return .pack(endpoint) }
    memory.encapsulate(&frame, overIPv6: record, sourcePort: port)
    return .forward(Location(record.port))
  }

  /// The UDP source port for the flow that a frame belongs to.
  @inline(__always)
  static func sourcePort(of frame: Frame, in memory: borrowing FrameMemory) -> UInt16 {
    outerSourcePort(hash(of: frame, in: memory))
  }

  @inline(__always)
  private static func hash(of frame: Frame, in memory: borrowing FrameMemory) -> UInt32 {
    if frame.length >= HeaderWords.length, let hash = flowHash(memory.leadingWords(of: frame)) {
      return hash
    }
    return memory.flowHash(of: frame)
  }
}

/// Re-encapsulates frames in transit between two other peers.
///
/// MAC addresses are ignored and the VNI is preserved. Frames that continue by sleeve or encrypted
/// only get a verdict.
enum RelayStage {
  /// Call only if the batch has frames to relay.
  @inline(never)
  static func process(
    _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    var length: Int = 0
    defer { io.counters.add(length, .relayedBytes) }
    for row in batch.rows {
      guard let peer = batch.verdicts[row].relayed else { continue }
      guard io.memory.relabel(batch.frames[row], for: peer, snapshot) else {
        batch.verdicts[row] = .drop(.queueTooLong)
        continue
      }
      length &+= Int(batch.frames[row].length)
      batch.verdicts[row] = EncapsulateStage.encapsulate(
        &batch.frames[row], for: peer, of: batch.networks[row].source, memory: &io.memory,
        snapshot: snapshot)
    }
  }
}

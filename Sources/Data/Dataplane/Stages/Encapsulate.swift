// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// Puts outer headers in front of frames that leave for an endpoint by VXLAN, in place.
///
/// Those that leave by sleeve or sealed, and those that are too long, only get a verdict.
public enum EncapsulateStage {
  /// Runs over the whole batch; frames that were decided before are left alone.
  @inline(__always)
  public static func process(
    _ batch: inout Batch, memory: inout FrameMemory, snapshot: ForwardingSnapshot
  ) {
    for index in batch.rows where batch.verdicts[index].isForEndpoint {
      let endpoint = Location(bits: batch.verdicts[index].bits).endpoint
      batch.verdicts[index] = encapsulate(
        &batch.frames[index], for: endpoint, memory: &memory, snapshot: snapshot)
    }
  }

  /// Encapsulates one frame; the verdict names the underlay port, or says how else it goes, or why
  /// it cannot.
  @inline(__always)
  static func encapsulate(
    _ frame: inout Frame, for endpoint: EndpointIndex, memory: inout FrameMemory,
    snapshot: ForwardingSnapshot
  ) -> Verdict {
    // Before the record is read, so that all of it goes through registers.
    let port = outerSourcePort(hashAndClamp(frame, for: endpoint, &memory, snapshot))
    let endpoints = snapshot.endpoints
    guard Int(endpoint.number) < endpoints.count else { return .drop(.nextHopUnresolved) }
    let record = endpoints[Int(endpoint.number)]
    // No frame fits an endpoint that is not reached by VXLAN over IPv4 in clear, so one comparison
    // finds all of them.
    guard frame.length <= record.innerLengthMax else {
      return otherwise(&frame, from: port, for: endpoint, &memory, snapshot)
    }
    let headerLength = UInt32(VXLANTemplate.length)
    let innerLength = Int(frame.length)
    let hasClass: Bool = memory.mayPassClass(frame, by: record.template)
    frame.address &-= headerLength
    frame.length &+= headerLength
    var header = memory.mutableBytes(at: frame.address, length: VXLANTemplate.length)
    record.template.write(into: &header, innerLength: innerLength, sourcePort: port)
    guard !hasClass else { return copyClass(of: frame, for: endpoint, &memory, snapshot) }
    return .forward(Location(record.port))
  }

  /// Ends `encapsulate` for a frame with ECN or DSCP; it reads the record again, so that the usual
  /// frame keeps nothing of it across a call.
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

  /// Encapsulates a frame that entered the mesh at the peer with the short number `source`, or here
  /// if that is nil.
  @inline(__always)
  static func encapsulate(
    _ frame: inout Frame, for endpoint: EndpointIndex, of source: ShortID?,
    memory: inout FrameMemory, snapshot: ForwardingSnapshot
  ) -> Verdict {
    let verdict = encapsulate(&frame, for: endpoint, memory: &memory, snapshot: snapshot)
    guard let source, verdict.isForPort else { return verdict }
    // The template has our own number in its place.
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

  /// The hash of a frame's flow; clamps a SYN, as both are told by the same words.
  @inline(__always)
  private static func hashAndClamp(
    _ frame: Frame, for endpoint: EndpointIndex, _ memory: inout FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) -> UInt32 {
    if frame.length >= HeaderWords.length, let hash = flowHash(memory.leadingWords(of: frame)) {
      // It is IPv4, whose protocol is byte 23.
      let isTCP: Bool = UInt8(memory.word(of: frame, at: 16) >> 56) == IPProtocol.tcp
      guard isTCP, memory.mayBeSYN(frame) else { return hash }
      clamp(frame, for: endpoint, memory: &memory, snapshot: snapshot)
      return hash
    }
    if memory.mayBeSYN(frame) { clamp(frame, for: endpoint, memory: &memory, snapshot: snapshot) }
    return flowHash(memory.bytes(of: frame))
  }

  /// Has TCP ask for no longer segments than fit the way to an endpoint, by whichever overlay.
  @inline(never)
  private static func clamp(
    _ frame: Frame, for endpoint: EndpointIndex, memory: inout FrameMemory,
    snapshot: ForwardingSnapshot
  ) {
    let endpoints = snapshot.endpoints
    guard Int(endpoint.number) < endpoints.count else { return }
    memory.clampSegmentSize(of: frame, to: endpoints[Int(endpoint.number)].frameLengthMax)
  }

  /// What becomes of a frame that does not go as VXLAN over IPv4 in clear and in one piece.
  ///
  /// By sleeve a frame that fits one piece travels in a datagram that the underlay may not
  /// fragment, also if the packet in it might be fragmented, or is no IPv4 at all. Weave Net sends
  /// those so that the underlay may, where that was proven to work; its receivers take both. Here
  /// that has no gain: what fits needs no fragments, shares its datagram with others to the same
  /// neighbour, and leaves through the fast port. A path that carries less than is believed loses
  /// such a frame until the next length test fails, as it does one with don't-fragment set.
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
    return flowHash(memory.bytes(of: frame))
  }
}

/// Puts outer headers to the next hop in front of frames that are on their way from one peer of the
/// mesh to another.
///
/// Its addresses decide nothing, and its network identifier stays what it was. Those that go on by
/// sleeve or sealed only get a verdict, like our own.
public enum RelayStage {
  /// Runs over the whole batch; only to be called if there are such frames.
  @inline(never)
  public static func process(
    _ batch: inout Batch, memory: inout FrameMemory, snapshot: ForwardingSnapshot
  ) {
    for row in batch.rows {
      guard let peer = batch.verdicts[row].relayed else { continue }
      batch.verdicts[row] = EncapsulateStage.encapsulate(
        &batch.frames[row], for: peer, of: batch.networks[row].source, memory: &memory,
        snapshot: snapshot)
    }
  }
}

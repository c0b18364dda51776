// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import XDP

/// A worker's lookup table of a client's shared memory regions.
///
/// Proof of safety: `regions` has `MemifLimits.regionCount` elements for the lifetime of the
/// `MemifMemory`. Unused elements are empty.
@safe
struct MemifRegions: BitwiseCopyable {
  fileprivate let regions: UnsafeMutablePointer<UnsafeMutableRawBufferPointer>

  /// Returns a descriptor's buffer, or nil unless it lies entirely within a region.
  @inline(__always)
  func buffer(of descriptor: MemifRing.Descriptor) -> UnsafeMutableRawPointer? {
    guard descriptor.region < MemifLimits.regionCount else { return nil }
    let region = unsafe regions[descriptor.region]
    guard Int(descriptor.offset) &+ Int(descriptor.length) <= region.count else {
      return nil
    }
    return unsafe region.baseAddress?.advanced(by: Int(descriptor.offset))
  }
}

/// The regions, rings and eventfds shared by one memif client.
///
/// The control thread populates it during the handshake. It is then immutable and lives until the
/// last worker has released the rings.
///
/// Proof of safety: regions stay mapped and descriptors open for this object's lifetime. Each ring
/// is checked to lie within its region.
@safe
final class MemifMemory: @unchecked Sendable {
  let regions: MemifRegions
  /// An eventfd signalled to disconnect the client, after a ring error or a fault in its memory.
  let disconnectEvent: CInt
  private(set) var fromClient: [MemifRing] = []
  private(set) var toClient: [MemifRing] = []
  private var mapped: [cmemif_region] = unsafe []

  init() throws(MemifProtocolError) {
    let disconnectEvent = clinux_event()
    guard disconnectEvent >= 0 else {
      throw MemifProtocolError("no event counter: \(errorText(-disconnectEvent))")
    }
    self.disconnectEvent = disconnectEvent
    regions = unsafe MemifRegions(regions: .allocate(capacity: MemifLimits.regionCount))
    unsafe regions.regions.initialize(
      repeating: UnsafeMutableRawBufferPointer(start: nil, count: 0), count: MemifLimits.regionCount
    )
  }

  deinit {
    for index in unsafe mapped.indices { unsafe cmemif_unmap(&mapped[index]) }
    for ring in fromClient + toClient { close(ring.event) }
    unsafe regions.regions.deallocate()
    close(disconnectEvent)
  }

  /// Whether an access to the client's memory hit a missing page.
  var isLost: Bool { unsafe mapped.indices.contains { unsafe cmemif_is_lost(&mapped[$0]) } }

  /// Continues each ring where another server has stopped, which may have owed an interrupt.
  func resumeRings() {
    for index in fromClient.indices { fromClient[index].resume() }
    for index in toClient.indices { toClient[index].resume() }
    for ring in toClient where ring.wantsInterrupts { cmemif_interrupt(ring.event) }
  }

  /// Maps the next region. The caller keeps ownership of `file`.
  func addRegion(_ index: Int, length wanted: UInt64, file: CInt) throws(MemifProtocolError) {
    guard unsafe index == mapped.count, index < MemifLimits.regionCount else {
      throw MemifProtocolError(
        "region \(index) is out of turn; number them from 0, at most \(MemifLimits.regionCount)")
    }
    let length = Int(min(wanted, UInt64(MemifLimits.regionLength)))
    var region = unsafe cmemif_region()
    switch unsafe -cmemif_map(file, length, disconnectEvent, &region) {
    case 0: unsafe mapped.append(region)
    case EMEDIUMTYPE:
      throw MemifProtocolError(
        "region \(index) is no memory; give a memfd, or a file of tmpfs or hugetlbfs")
    case ERANGE:
      throw MemifProtocolError("region \(index) is empty, or its file has not \(wanted) bytes")
    case let number:
      throw MemifProtocolError("region \(index) cannot be mapped: \(errorText(number))")
    }
    let small: Int = unsafe mapped.reduce(0) { unsafe $0 + ($1.is_huge ? 0 : $1.length) }
    guard small <= MemifLimits.smallPagesLength else {
      throw MemifProtocolError("its regions have more than 1 GiB; share less, or use huge pages")
    }
    unsafe regions.regions[index] = UnsafeMutableRawBufferPointer(start: region.base, count: length)
  }

  /// Validates and adds the next ring of one direction. The caller keeps ownership of `event`.
  func addRing(_ ring: MemifMessage.Ring, event: CInt) throws(MemifProtocolError) {
    let name = "ring \(ring.index) \(ring.isFromClient ? "from" : "to") the client"
    guard ring.index == (ring.isFromClient ? fromClient : toClient).count,
      ring.index < MemifLimits.queueCount
    else {
      throw MemifProtocolError(
        "\(name) is out of turn; number them from 0, at most \(MemifLimits.queueCount)")
    }
    guard ring.order <= MemifLimits.ringOrder, ring.privateLength == 0 else {
      throw MemifProtocolError(
        "\(name) has a private header, or more than \(1 << MemifLimits.ringOrder) descriptors")
    }
    let length = UInt64(MemifRing.length(order: ring.order))
    let place = MemifRing.Descriptor(
      word: UInt64(ring.region) << 16 | length << 32, offset: UInt32(ring.offset))
    guard ring.offset % 16 == 0, let base = unsafe regions.buffer(of: place) else {
      throw MemifProtocolError("\(name) is not within a region, at a multiple of 16 bytes")
    }
    guard cmemif_adopt_event(event) else { throw MemifProtocolError("\(name) has no eventfd") }
    let own = fcntl(event, F_DUPFD_CLOEXEC, 0)
    guard own >= 0 else { throw MemifProtocolError("\(name) cannot be kept: \(errorText(errno))") }
    let found = unsafe MemifRing(at: base, order: ring.order, event: own)
    if ring.isFromClient { fromClient.append(found) } else { toClient.append(found) }
    guard found.hasCookie else { throw MemifProtocolError("\(name) lacks the cookie of memif") }
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import XDP

/// Where a client's regions are, as a worker looks them up.
///
/// Proof of safety: `regions` has `MemifLimits.regionCount` elements, of which those that are not
/// in use have no bytes, for as long as the `MemifMemory` lives.
@safe
struct MemifRegions: BitwiseCopyable {
  fileprivate let regions: UnsafeMutablePointer<UnsafeMutableRawBufferPointer>

  /// The buffer that a descriptor names; nil unless all of it is in one of the client's regions.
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

/// All that one client has handed over: regions of its memory, rings in them, event counters.
///
/// The port's thread adds to it until the client is connected; from then on nothing of it changes,
/// and it lives until the last worker has let go of the rings.
///
/// Proof of safety: regions stay mapped and descriptors open as long as this object lives; a ring
/// is checked to lie in its region.
@safe
final class MemifMemory: @unchecked Sendable {
  let regions: MemifRegions
  /// Signalled when the client has to be cut off: by a worker, or as a page of it was gone.
  let alarm: CInt
  private(set) var fromClient: [MemifRing] = []
  private(set) var toClient: [MemifRing] = []
  private var mapped: [cmemif_region] = unsafe []

  init() throws(MemifProtocolError) {
    let alarm = clinux_event()
    guard alarm >= 0 else { throw MemifProtocolError("no event counter: \(errorText(-alarm))") }
    self.alarm = alarm
    regions = unsafe MemifRegions(regions: .allocate(capacity: MemifLimits.regionCount))
    unsafe regions.regions.initialize(
      repeating: UnsafeMutableRawBufferPointer(start: nil, count: 0), count: MemifLimits.regionCount
    )
  }

  deinit {
    for index in unsafe mapped.indices { unsafe cmemif_unmap(&mapped[index]) }
    for ring in fromClient + toClient { close(ring.event) }
    unsafe regions.regions.deallocate()
    close(alarm)
  }

  /// Whether a page was gone when it was touched.
  var isLost: Bool { unsafe mapped.indices.contains { unsafe cmemif_is_lost(&mapped[$0]) } }

  /// Maps the next region; the descriptor stays the caller's.
  func addRegion(_ index: Int, length wanted: UInt64, file: CInt) throws(MemifProtocolError) {
    guard unsafe index == mapped.count, index < MemifLimits.regionCount else {
      throw MemifProtocolError(
        "region \(index) is out of turn; number them from 0, at most \(MemifLimits.regionCount)")
    }
    let length = Int(min(wanted, UInt64(MemifLimits.regionLength)))
    var region = unsafe cmemif_region()
    switch unsafe -cmemif_map(file, length, alarm, &region) {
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

  /// Finds the next ring of one direction; the descriptor stays the caller's.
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

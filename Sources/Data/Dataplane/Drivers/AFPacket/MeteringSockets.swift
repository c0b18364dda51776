// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Tables

/// Packet sockets that all workers share, each leased to one destination whose frames wait in the
/// kernel. The socket's backlog is then that destination's alone, and fills no other send buffer.
final class MeteringSockets: Sendable {
  /// Each socket adds about 15 ms to the exit of a daemon that is killed.
  static var count: Int { 8 }

  let descriptors: [CInt]
  private let memory: AtomicWordsMapping

  /// Takes ownership of `count` sockets.
  init(_ descriptors: [CInt]) throws(EngineFailure) {
    do throws(MemoryError) {
      memory = try AtomicWordsMapping(count: Self.count * SocketLeases.stride)
    } catch {
      for descriptor in descriptors { close(descriptor) }
      throw .memory(error)
    }
    self.descriptors = descriptors
  }

  deinit { for descriptor in descriptors { close(descriptor) } }

  static func open() throws(EngineFailure) -> MeteringSockets {
    let sockets = try MeteringSockets((0..<count).map { _ in clinux_open_segment_sender() })
    guard let failure = sockets.descriptors.first(where: { $0 < 0 }) else { return sockets }
    throw PacketSockets.failure(-failure)
  }

  /// Valid for the lifetime of this object.
  var leases: SocketLeases { SocketLeases(words: memory.words) }
}

/// The workers' shared state of the `MeteringSockets`. Times are in nanoseconds.
struct SocketLeases: BitwiseCopyable {
  fileprivate static var stride: Int { 16 }
  static var termMax: UInt64 { 1 << 30 }

  /// For each socket: the destination above the lease's end in 2²⁰ ns, and then the bytes sent.
  fileprivate let words: SharedAtomicWords

  /// Returns the socket's destination, or 0 if the socket is free.
  func holder(of socket: Int, at now: UInt64) -> UInt32 {
    Self.holder(in: words[socket &* Self.stride], at: now)
  }

  private static func holder(in lease: UInt64, at now: UInt64) -> UInt32 {
    // Twice the term, since another worker may have read the clock later.
    (lease &- now >> 20) & 0xFFFF_FFFF <= termMax >> 19 ? UInt32(lease >> 32) : 0
  }

  /// Starts or renews a lease, unless another destination holds the socket.
  func lease(_ socket: Int, to destination: UInt32, for term: UInt64, at now: UInt64) {
    let old: UInt64 = words[socket &* Self.stride]
    let holder: UInt32 = Self.holder(in: old, at: now)
    guard holder == 0 || holder == destination else { return }
    let new: UInt64 = UInt64(destination) << 32 | ((now &+ term) >> 20) & 0xFFFF_FFFF
    _ = words.replace(old, with: new, at: socket &* Self.stride)
  }

  func sentLength(of socket: Int) -> UInt64 { words[socket &* Self.stride &+ 1] }

  func recordSent(_ length: UInt64, on socket: Int) {
    words.add(length, at: socket &* Self.stride &+ 1)
  }
}

/// One worker's copy of the holders of the `MeteringSockets`.
///
/// A destination is a next hop's `UnderlayAddress.digest`, or an access port's `PortIndex.mark`.
struct MeteredDestinations: BitwiseCopyable {
  var holders: SIMD8<UInt32> = .zero

  var isEmpty: Bool { holders == .zero }
  var isFull: Bool {
    for socket in 0..<MeteringSockets.count where holders[socket] == 0 { return false }
    return true
  }

  func socket(for destination: UInt32) -> Int? {
    guard destination != 0 else { return nil }
    for socket in 0..<MeteringSockets.count where holders[socket] == destination { return socket }
    return nil
  }
}

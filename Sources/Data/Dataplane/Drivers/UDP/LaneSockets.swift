// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import Tables

/// The send-only sockets on the lanes' source ports, which all workers share.
///
/// They are opened when first needed, while the workers run, and closed with the last queue.
final class LaneSockets: Sendable {
  /// The workers' view. Valid as long as the `LaneSockets`.
  struct Table: BitwiseCopyable {
    /// Each lane's descriptor plus one, followed by the fields of `LanePortUse`.
    fileprivate let words: SharedAtomicWords

    var meshPort: UInt16 { UInt16(truncatingIfNeeded: words[Lane.count]) }
    var sendsLanes: Bool { words[Lane.count &+ 1] != 0 }
    var sendsVXLAN: Bool { words[Lane.count &+ 2] != 0 }

    /// Negative if the lane has no socket.
    func descriptor(of lane: Int) -> CInt { CInt(truncatingIfNeeded: words[lane]) &- 1 }
  }

  private let memory: AtomicWordsMapping

  init() throws(MemoryError) { memory = try AtomicWordsMapping(count: Lane.count + 3) }

  deinit {
    for descriptor in (0..<Lane.count).map(table.descriptor) where descriptor >= 0 {
      close(descriptor)
    }
  }

  var table: Table { Table(words: memory.words) }

  /// The number of ports that are wanted but could not be bound.
  var missingCount: Int {
    guard table.sendsLanes || table.sendsVXLAN else { return 0 }
    return (0..<Lane.count).count { table.descriptor(of: $0) < 0 }
  }

  /// `open` returns a socket on the given port, or nil if there can be none.
  func apply(_ use: LanePortUse, open: (UInt16) -> CInt?) {
    let isWanted: Bool = use.sendsLanes || use.sendsVXLAN
    for lane in 0..<Lane.count where isWanted && table.descriptor(of: lane) < 0 {
      memory.words[lane] = open(Lane.firstPort + UInt16(lane)).map { UInt64($0) + 1 } ?? 0
    }
    memory.words[Lane.count] = UInt64(use.meshPort)
    memory.words[Lane.count + 1] = use.sendsLanes ? 1 : 0
    memory.words[Lane.count + 2] = use.sendsVXLAN ? 1 : 0
  }
}

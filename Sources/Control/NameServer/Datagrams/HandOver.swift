// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import NIOCore
internal import Synchronization

/// Who asked by UDP, and where.
struct DatagramClient: Sendable {
  let socket: DatagramSocket
  let remote: Inet.SocketAddress
  let local: IPv4Address
}

/// What came by UDP and is not for the answering thread.
enum Arrival: Sendable {
  /// A query that other servers are to answer.
  case query([UInt8], DatagramClient)
  /// What another server, or somebody who says so, sent to one of our ports.
  case answer([UInt8], from: Inet.SocketAddress, to: UInt16)
}

/// The way from the answering thread to the event loop; neither waits for the other.
final class HandOver: Sendable {
  /// Messages that may be on their way.
  private static let countMax = 4096

  private let waitingCount = Atomic(0)
  private let loop: any EventLoop
  private let side: NIOLoopBound<LoopSide>

  init(loop: any EventLoop, side: NIOLoopBound<LoopSide>) {
    self.loop = loop
    self.side = side
  }

  /// Hands messages over, or none if too many are on their way; gives the number of those lost.
  func give(_ arrivals: [Arrival]) -> Int {
    let count = arrivals.count
    guard waitingCount.load(ordering: .relaxed) + count <= HandOver.countMax else { return count }
    waitingCount.add(count, ordering: .relaxed)
    loop.execute { [self] in
      waitingCount.subtract(count, ordering: .relaxed)
      side.value.forwarder.take(arrivals)
    }
    return 0
  }
}

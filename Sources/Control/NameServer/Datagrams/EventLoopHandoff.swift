// SPDX-License-Identifier: Apache-2.0

internal import DNS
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
enum HandoffMessage: Sendable {
  /// A query that other servers are to answer.
  case query([UInt8], DatagramClient)
  /// What another server, or somebody who says so, sent to one of our ports.
  case answer([UInt8], from: UpstreamAddress, to: UInt16)
}

/// The way from the answering thread to the event loop; neither waits for the other.
final class EventLoopHandoff: Sendable {
  /// Places on the way; apart, so that no flood of queries keeps answers out.
  private struct Capacity {
    var queries = FairShareQuota<IPv4Address>(count: 4096)
    var answers = FairShareQuota<UInt128>(count: 4096)

    mutating func take(for arrival: HandoffMessage) -> Bool {
      switch arrival {
      case .query(_, let client): queries.take(for: client.remote.address)
      case .answer(_, let server, _): answers.take(for: server.bits)
      }
    }

    mutating func release(of arrival: HandoffMessage) {
      switch arrival {
      case .query(_, let client): queries.release(of: client.remote.address)
      case .answer(_, let server, _): answers.release(of: server.bits)
      }
    }
  }

  private let room = Mutex(Capacity())
  private let loop: any EventLoop
  private let side: NIOLoopBound<EventLoopState>
  private let quotaLog: QuotaViolationLog

  init(loop: any EventLoop, side: NIOLoopBound<EventLoopState>, quotaLog: QuotaViolationLog) {
    self.loop = loop
    self.side = side
    self.quotaLog = quotaLog
  }

  /// Hands over the messages that their senders have room for; gives the number of the others.
  func give(_ arrivals: [HandoffMessage]) -> Int {
    var hog: IPv4Address?
    let taken: [HandoffMessage] = room.withLock { room in
      arrivals.filter { arrival in
        if room.take(for: arrival) { return true }
        if case .query(_, let client) = arrival, room.queries.isHolding(client.remote.address) {
          hog = client.remote.address
        }
        return false
      }
    }
    if let hog { quotaLog.add(hog, .queue) }
    guard !taken.isEmpty else { return arrivals.count }
    loop.execute { [self] in
      room.withLock { room in for arrival in taken { room.release(of: arrival) } }
      side.value.forwarder.take(taken)
    }
    return arrivals.count - taken.count
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import NIOCore
internal import Synchronization

/// The socket and addresses needed to reply to a UDP query.
struct UDPReplyDestination: Sendable {
  let socket: DatagramSocket
  let remote: Inet.SocketAddress
  /// The address that the query was sent to.
  let local: IPv4Address
}

/// A datagram that the responder thread passes to the event loop.
enum HandedOffDatagram: Sendable {
  /// A query to forward upstream.
  case query([UInt8], UDPReplyDestination)
  /// An upstream response, not yet validated.
  case answer([UInt8], from: UpstreamAddress, to: UInt16)
}

/// A bounded, non-blocking queue from the responder thread to the event loop.
final class EventLoopHandoff: Sendable {
  /// Separate quotas, so that a flood of queries cannot displace responses.
  private struct Capacity {
    var queries = FairShareQuota<IPv4Address>(count: 4096)
    var answers = FairShareQuota<UInt128>(count: 4096)

    mutating func take(for arrival: HandedOffDatagram) -> Bool {
      switch arrival {
      case .query(_, let client): queries.take(for: client.remote.address)
      case .answer(_, let server, _): answers.take(for: server.bits)
      }
    }

    mutating func release(of arrival: HandedOffDatagram) {
      switch arrival {
      case .query(_, let client): queries.release(of: client.remote.address)
      case .answer(_, let server, _): answers.release(of: server.bits)
      }
    }
  }

  private let capacity = Mutex(Capacity())
  private let loop: any EventLoop
  private let loopState: NIOLoopBound<EventLoopState>
  private let quotaLog: QuotaViolationLog

  init(loop: any EventLoop, loopState: NIOLoopBound<EventLoopState>, quotaLog: QuotaViolationLog) {
    self.loop = loop
    self.loopState = loopState
    self.quotaLog = quotaLog
  }

  /// Queues the messages that are within their sender's quota. Returns the number dropped.
  func give(_ arrivals: [HandedOffDatagram]) -> Int {
    var hog: IPv4Address?
    let taken: [HandedOffDatagram] = capacity.withLock { capacity in
      arrivals.filter { arrival in
        if capacity.take(for: arrival) { return true }
        if case .query(_, let client) = arrival, capacity.queries.isHolding(client.remote.address) {
          hog = client.remote.address
        }
        return false
      }
    }
    if let hog { quotaLog.add(hog, .queue) }
    guard !taken.isEmpty else { return arrivals.count }
    loop.execute { [self] in
      capacity.withLock { capacity in for arrival in taken { capacity.release(of: arrival) } }
      loopState.value.forwarder.take(taken)
    }
    return arrivals.count - taken.count
  }
}

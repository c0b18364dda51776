// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
package import Logging
import NIOCore
import Synchronization

/// Limits a server's connections, in total and per client, so that one client cannot lock out
/// others.
///
/// A connection is idle while the server waits for the client to send a request or read a response.
/// Only idle connections are evicted.
package final class ConnectionLimiter: Sendable {
  /// The total connection limit. If no connection is idle, new ones wait in the listen backlog.
  static let countMax: Int = 512
  /// The per-client connection limit.
  static let quotaMax: Int = 256
  /// Keep-alive is disabled above this number of connections.
  private static let keptMax: Int = 32

  /// The identity that a quota applies to.
  enum Client: Hashable, Sendable {
    /// The PID of a Unix socket peer; 0 for all processes outside weftd's PID namespace.
    case process(Int32)
    /// The IP address of a TCP peer.
    case address(String)

    /// Identifies the channel's peer. Must run on the channel's event loop.
    static func of(_ channel: any Channel) -> Client {
      if let address = channel.remoteAddress?.ipAddress { return .address(address) }
      // The PID is the first member of `struct ucred`, and the kernel truncates to the buffer size.
      let option = ChannelOptions.socketOption(NIOBSDSocket.Option(rawValue: SO_PEERCRED))
      return .process(Int32(clamping: (try? channel.syncOptions?.getOption(option)) ?? 0))
    }

    fileprivate var name: String {
      switch self {
      case .address(let address): return address
      case .process(0): return "a process in another PID namespace"
      case .process(let number):
        let program = try? FileManager.default.destinationOfSymbolicLink(
          atPath: "/proc/\(number)/exe")
        return "process \(number)" + (program.map { " (\($0))" } ?? "")
      }
    }
  }

  /// An accepted connection's handle into the limiter.
  struct Permit: Sendable {
    fileprivate let limiter: ConnectionLimiter
    /// The connection's ID, a key of `State.connections`.
    fileprivate let number: UInt64
    /// Whether requests must be rejected because the client's whole quota is busy.
    let isOverQuota: Bool

    func setBusy(_ isBusy: Bool) { if !isOverQuota { limiter.setBusy(isBusy, of: number) } }
  }

  private struct Connection {
    let channel: any Channel
    let client: Client
    /// The value of `State.clock` at the last activity.
    var lastUse: UInt64
    var isIdle: Bool = true
  }

  private struct State {
    var connections: [UInt64: Connection] = [:]
    var countsByClient: [Client: Int] = [:]
    /// A logical clock for LRU ordering, also used for connection IDs.
    var clock: UInt64 = 0

    mutating func remove(_ number: UInt64) -> Connection? {
      guard let connection = connections.removeValue(forKey: number) else { return nil }
      let count: Int = countsByClient[connection.client, default: 0] - 1
      countsByClient[connection.client] = count > 0 ? count : nil
      return connection
    }

    /// Removes the least recently used idle connection of `client`, or of the client with the most
    /// connections if nil.
    mutating func evict(of client: Client?) -> Connection? {
      let ranks = connections.filter {
        $0.value.isIdle && $0.value.client == client ?? $0.value.client
      }
      .map { (-countsByClient[$0.value.client, default: 0], $0.value.lastUse, $0.key) }
      return ranks.min(by: <).flatMap { remove($0.2) }
    }
  }

  private let state: Mutex<State> = Mutex(State())
  /// The listen path or address, for messages.
  private let server: String
  private let limitLog: RecentlyLimitedClients
  private let logger: Logger

  /// `server` is the listen path or address, used in messages.
  package init(at server: String, _ limitLog: RecentlyLimitedClients, _ logger: Logger) {
    self.server = server
    self.limitLog = limitLog
    self.logger = logger
  }

  /// Whether so many connections are open that keep-alive should be disabled.
  var shouldDisableKeepAlive: Bool { state.withLock { $0.connections.count > Self.keptMax } }

  /// Registers a new connection, evicting an idle one if a limit is reached.
  func admit(_ channel: any Channel) -> Permit {
    let client = Client.of(channel)
    let (permit, evicted): (Permit, Connection?) = state.withLock { state in
      var evicted: Connection?
      if state.countsByClient[client, default: 0] >= Self.quotaMax {
        evicted = state.evict(of: client)
      } else if state.connections.count + 1 >= Self.countMax {
        // Keep the last slot free: eviction happens only when a connection is accepted.
        evicted = state.evict(of: nil)
      }
      let isOverQuota: Bool = state.countsByClient[client, default: 0] >= Self.quotaMax
      state.clock += 1
      state.countsByClient[client, default: 0] += 1
      state.connections[state.clock] = Connection(
        channel: channel, client: client, lastUse: state.clock)
      return (Permit(limiter: self, number: state.clock, isOverQuota: isOverQuota), evicted)
    }
    channel.closeFuture.whenComplete { [self] _ in
      _ = state.withLock { $0.remove(permit.number) }
    }
    if let hog = permit.isOverQuota ? client : evicted?.client { logError(of: hog) }
    evicted?.channel.close(promise: nil)
    return permit
  }

  private func setBusy(_ isBusy: Bool, of number: UInt64) {
    state.withLock { state in
      guard var connection = state.connections[number] else { return }
      connection.isIdle = !isBusy
      state.clock += 1
      connection.lastUse = state.clock
      state.connections[number] = connection
    }
  }

  private func logError(of client: Client) {
    let news: String? = limitLog.record("\(server) \(client)") {
      "\(client.name) has reached its connection quota on \(server); its idle connections are "
        + "closed or new requests rejected; make it close unused connections"
    }
    if let news { logger.warning("connection quota reached", metadata: ["problem": "\(news)"]) }
  }
}

// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Logging
import NIOCore
import Synchronization

/// The connections of one server, of which no client can have so many that others are kept out.
///
/// A connection is idle while it is the client's turn: to ask, to finish a request, or to take an
/// answer. Room is made by closing idle ones, never one whose request is being worked on.
final class ConnectionLimiter: Sendable {
  /// Connections at a time; while none of them is idle, further ones wait in the kernel's queue.
  static let countMax: Int = 512
  /// Those of one client.
  static let quotaMax: Int = 256
  /// With more than so many, none is kept for further requests.
  private static let keptMax: Int = 32

  /// Who has a share.
  enum Client: Hashable, Sendable {
    /// At a unix socket; 0 for all whose processes weftd cannot see.
    case process(Int32)
    /// At a port.
    case address(String)

    /// Who is at the other end; call on the channel's event loop.
    static func of(_ channel: any Channel) -> Client {
      if let address = channel.remoteAddress?.ipAddress { return .address(address) }
      // The process is the first member of `struct ucred`, and the kernel gives what fits.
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

  /// What a connection has.
  struct Permit: Sendable {
    fileprivate let shares: ConnectionLimiter
    fileprivate let number: UInt64
    /// Whether its requests are to be refused, as its client's share is at work.
    let isOverQuota: Bool

    func setBusy(_ isBusy: Bool) { if !isOverQuota { shares.setBusy(isBusy, of: number) } }
  }

  private struct Connection {
    let channel: any Channel
    let client: Client
    /// `State.clock` at its last step.
    var lastUse: UInt64
    var isIdle: Bool = true
  }

  private struct State {
    var connections: [UInt64: Connection] = [:]
    var counts: [Client: Int] = [:]
    /// Counts all steps, and numbers the connections.
    var clock: UInt64 = 0

    mutating func remove(_ number: UInt64) -> Connection? {
      guard let connection = connections.removeValue(forKey: number) else { return nil }
      let count: Int = counts[connection.client, default: 0] - 1
      counts[connection.client] = count > 0 ? count : nil
      return connection
    }

    /// Takes the connection that was idle for longest from a client, or from the one that has most.
    mutating func evict(of client: Client?) -> Connection? {
      let ranks = connections.filter {
        $0.value.isIdle && $0.value.client == client ?? $0.value.client
      }
      .map { (-counts[$0.value.client, default: 0], $0.value.lastUse, $0.key) }
      return ranks.min(by: <).flatMap { remove($0.2) }
    }
  }

  private let state: Mutex<State> = Mutex(State())
  private let server: String
  private let limitLog: ConnectionLimitLog
  private let logger: Logger

  /// Those of the server at a path or an address.
  init(at server: String, _ limitLog: ConnectionLimitLog, _ logger: Logger) {
    self.server = server
    self.limitLog = limitLog
    self.logger = logger
  }

  /// Whether those that are kept for further requests might keep others out.
  var isCrowd: Bool { state.withLock { $0.connections.count > Self.keptMax } }

  /// Gives a new connection its place until it is closed, and closes another if there is no room.
  func admit(_ channel: any Channel) -> Permit {
    let client = Client.of(channel)
    let (place, evicted): (Permit, Connection?) = state.withLock { state in
      var evicted: Connection?
      if state.counts[client, default: 0] >= Self.quotaMax {
        evicted = state.evict(of: client)
      } else if state.connections.count + 1 >= Self.countMax {
        // The last place stays free, or nobody would be accepted who could make room.
        evicted = state.evict(of: nil)
      }
      let isOverQuota: Bool = state.counts[client, default: 0] >= Self.quotaMax
      state.clock += 1
      state.counts[client, default: 0] += 1
      state.connections[state.clock] = Connection(
        channel: channel, client: client, lastUse: state.clock)
      return (Permit(shares: self, number: state.clock, isOverQuota: isOverQuota), evicted)
    }
    channel.closeFuture.whenComplete { [self] _ in
      _ = state.withLock { $0.remove(place.number) }
    }
    if let hog = place.isOverQuota ? client : evicted?.client { logError(of: hog) }
    evicted?.channel.close(promise: nil)
    return place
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

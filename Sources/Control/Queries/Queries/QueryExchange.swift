// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Runs a host's `QueryClient` and `QueryServer`, off the control plane's queue.
package actor QueryExchange {
  private let send: @Sendable ([UInt8], PeerName) -> Void
  private let clock: any Clock<Duration>
  private var client = QueryClient()
  private var server = QueryServer()
  private var callers: [UInt64: CheckedContinuation<QueryClient.Results, Never>] = [:]
  private var nextID: UInt64
  private var isTicking: Bool = false

  /// `firstID` must be random: servers may still hold responses for this host's previous daemon.
  package init(
    firstID: UInt64, clock: any Clock<Duration>,
    send: @escaping @Sendable ([UInt8], PeerName) -> Void
  ) {
    (nextID, self.clock, self.send) = (firstID, clock, send)
  }

  /// Returns a result for each host, within 25 s.
  package func ask(
    _ requests: [PeerName: RemoteRequest], skipsSilent: Bool
  ) async -> [PeerName: Result<RemoteResponse, HostFailure>] {
    let id: UInt64 = nextID
    nextID &+= 1
    return await withTaskCancellationHandler {
      await withCheckedContinuation { caller in
        callers[id] = caller
        update { $0.begin(requests, id: id, skipsSilent: skipsSilent) }
      }
    } onCancel: {
      Task { await self.cancel(id) }
    }
  }

  package func greet(_ peers: [PeerName]) { update { for peer in peers { $0.greet(peer) } } }

  package func forget(_ peers: [PeerName]) { update { for peer in peers { $0.forget(peer) } } }

  /// Whether a message is the greeting with which a peer's daemon begins after each connection.
  package static func isGreeting(_ payload: [UInt8]) -> Bool {
    payload == QueryMessage.hello(wantsReply: true).payload
  }

  /// Handles a message of a known peer. `respond` runs in a new task if a request is admitted.
  package func receive(
    _ payload: [UInt8], from peer: PeerName,
    respond: @escaping @Sendable (RemoteRequest) async -> RemoteResponse
  ) {
    guard let message = QueryMessage(payload: payload) else { return }
    switch server.receive(message, from: peer) {
    case .reply(let reply)?: send(reply.payload, peer)
    case .run(let key, let request)?:
      Task {
        let response: RemoteResponse = await respond(request)
        if let reply = server.finish(key, with: response) { send(reply.payload, peer) }
      }
    case nil: break
    }
    update { $0.receive(message, from: peer) }
  }

  private func cancel(_ id: UInt64) { update { $0.cancel(id) } }

  /// Changes the client, executes its effects, and schedules a tick if anything is in progress.
  private func update(_ change: (inout QueryClient) -> Void) {
    change(&client)
    for effect in client.takeEffects() {
      switch effect {
      case .send(let message, let peer): send(message.payload, peer)
      case .finished(let id, let results):
        callers.removeValue(forKey: id)?.resume(returning: results)
      }
    }
    guard !isTicking, !client.isIdle || !server.isIdle else { return }
    isTicking = true
    Task {
      try? await clock.sleep(for: QueryLimits.tick)
      isTicking = false
      server.tick()
      update { $0.tick() }
    }
  }
}

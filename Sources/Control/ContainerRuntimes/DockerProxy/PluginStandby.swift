// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import DockerClient
import Glibc
import HTTP
import Posix

/// Answers on the sockets of Weft's drivers while weftd is down, because Docker retries each call
/// to an absent driver for 15 s (docs/internals/decisions/069-without-weftd.md).
package struct PluginStandby {
  private struct Call {
    let client: RelayEnd
    /// An index into `sockets`.
    let socket: Int
    let arrival: Duration
    var bytes: [UInt8] = []
    /// Nil until the whole request has arrived.
    var path: String?
  }

  private static let callCountMax: Int = 512
  /// How often Docker is asked whether the standby is still needed.
  private static let reviewInterval: Duration = .seconds(30)

  private let paths: [String]
  private let driver: String
  private let docker: DockerClient
  private let daemon: APIClient
  private var sockets: [StandbySocket] = []
  private var calls: [Call] = []
  private var policy = StandbyPolicy()

  package init(pluginSocket: String, _ settings: ProxySettings) {
    let directory: [Substring] = settings.daemonSocket.split(separator: "/").dropLast()
    paths = [pluginSocket, (directory + ["swarm.sock"]).map { "/\($0)" }.joined()]
    driver = settings.driver
    docker = DockerClient(socketPath: settings.engineSocket, timeout: .seconds(2))
    daemon = APIClient(socketPath: settings.daemonSocket, timeout: .seconds(1))
  }

  /// Whether Docker runs a container on a Weft network, or is too busy to tell.
  package var isNeeded: Bool {
    do {
      let networks: [JSONValue] = try docker.get("/networks") ?? []
      let names: [String] = networks.filter {
        $0["Driver"] == .text(driver) || $0["Driver"].string?.hasPrefix("weft-swarm") == true
      }.compactMap { $0["Name"].string }
      let running: [JSONValue] = try docker.get("/containers/json") ?? []
      return running.contains { container in
        names.contains { container["NetworkSettings"]["Networks"][$0] != .null }
      }
    } catch {
      return docker.mayConnect
        && APIClient(socketPath: docker.socketPath, timeout: .seconds(1)).isServed()
    }
  }

  /// Serves until weftd is back or no container is left. Returns at once beside another standby.
  package mutating func run(clock: () -> Duration, daemonExists: () -> Bool) throws {
    guard isNeeded else { return }
    for path in paths {
      do throws(Errno) { sockets.append(try StandbySocket(path: path)) } catch {
        if error.code == EWOULDBLOCK { return }
        throw error
      }
    }
    var (review, wasNeeded): (Duration, Bool) = (clock() + Self.reviewInterval, true)
    while true {
      // An earlier version of weftd replaces only a socket that nobody listens on.
      let isBack: Bool = daemon.isServed()
      for index in sockets.indices {
        accept(on: index, at: clock())
        if isBack { sockets[index].close() } else { try sockets[index].claim() }
      }
      if !calls.isEmpty {
        serveCalls(at: clock(), isStarting: daemonExists())
      } else if isBack {
        return
      } else if clock() >= review {
        // Two reviews in a row, so that the standby outlasts a restart of Docker.
        let isStillNeeded: Bool = isNeeded
        guard isStillNeeded || wasNeeded else { return }
        (review, wasNeeded) = (clock() + Self.reviewInterval, isStillNeeded)
      }
      wait()
    }
  }

  private func wait() {
    var ends: [RelayEnd] = calls.filter { $0.path == nil }.map(\.client)
    if calls.count < Self.callCountMax { ends += sockets.compactMap(\.listener) }
    var entries: [pollfd] = ends.map { pollfd(fd: $0.number, events: Int16(POLLIN), revents: 0) }
    RelayEnd.wait(for: &entries, milliseconds: 200)
  }

  private mutating func accept(on index: Int, at now: Duration) {
    while calls.count < Self.callCountMax, let client = try? sockets[index].listener?.accept() {
      calls.append(Call(client: client, socket: index, arrival: now))
    }
  }

  private mutating func serveCalls(at now: Duration, isStarting: Bool) {
    let states: [StandbyPolicy.Daemon] = sockets.map {
      $0.isServedByDaemon ? .listening : isStarting ? .starting : .absent
    }
    for var call in exchange(&calls, with: []) {
      if call.path == nil, !Self.read(&call) || now - call.arrival > StandbyPolicy.holdTime {
        call.client.close()
      } else if let path: String = call.path,
        let answer = policy.answer(path, since: call.arrival, at: now, daemon: states[call.socket])
      {
        // The response fits the socket's buffer, so only a client that has left can miss it.
        _ = try? call.client.write(answer.response(to: path))
        call.client.close()
      } else {
        calls.append(call)
      }
    }
  }

  /// Returns false if the client has left or does not speak HTTP.
  private static func read(_ call: inout Call) -> Bool {
    do {
      guard try call.client.read(into: &call.bytes, limit: 1 << 18) != 0 else { return false }
    } catch {
      return false
    }
    switch HTTPMessageHead.read(call.bytes) {
    case .incomplete: return true
    case .malformed: return false
    case .complete(let head, let length):
      guard let body: HTTPBodyParser = head.requestBody else { return false }
      var message = BufferedHTTPMessage(head, length: length, body)
      let progress: BufferedHTTPMessage.Progress = message.read(call.bytes)
      if progress == .complete { (call.path, call.bytes) = (head.target, []) }
      return progress == .complete || progress == .incomplete
    }
  }
}

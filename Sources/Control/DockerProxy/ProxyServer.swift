// SPDX-License-Identifier: Apache-2.0

import Glibc
package import Reports

/// Listens for Docker's clients.
///
/// Each connection has a process of its own, as with sshd: one that fails harms no other, and all
/// go on when the listener is stopped or replaced.
package struct ProxyServer {
  /// Where `weft launch` has it listen.
  package static let defaultSocketPath: String = "/run/weft-docker.sock"
  /// Connections at most.
  private static let sessionCountMax: Int = 2048
  /// Clients at most that are being told why they are refused; further ones are just cut off.
  private static let refusalCountMax: Int = 16

  private let socketPath: String
  private let settings: ProxySettings
  private var sessions: Set<Int32> = []
  private var refusals: Set<Int32> = []

  /// Opens nothing yet.
  package init(socketPath: String, _ settings: ProxySettings) {
    self.socketPath = socketPath
    self.settings = settings
  }

  /// Serves until a signal ends this process, which must have one thread.
  package mutating func run() throws(RequestError) -> Never {
    let (lock, listener): (Descriptor, Descriptor)
    do {
      lock = try Descriptor.locking("\(socketPath).lock", isWaiting: false)
      listener = try Descriptor.listening(at: socketPath)
    } catch {
      throw RequestError(
        "cannot listen at \(socketPath): "
          + (error.code == EWOULDBLOCK ? "another proxy is listening there" : "\(error)"),
        accepted: "another path, or run as root")
    }
    // splice(2) has no flag against it.
    signal(SIGPIPE, SIG_IGN)
    CreateRequest.warmUp()
    while true {
      var wishes: [pollfd] = [pollfd(fd: listener.number, events: Int16(POLLIN), revents: 0)]
      Descriptor.wait(for: &wishes, milliseconds: sessions.isEmpty && refusals.isEmpty ? -1 : 2000)
      while let child = ChildProcesses.collect() {
        _ = sessions.remove(child) ?? refusals.remove(child)
      }
      guard let client = try? listener.accept() else { continue }
      serve(client, closing: [lock, listener])
      client.close()
    }
  }

  private mutating func serve(_ client: Descriptor, closing own: [Descriptor]) {
    do {
      let docker: Descriptor = try admit(client)
      defer { docker.close() }
      let child: Int32? = ChildProcesses.start {
        for one in own { one.close() }
        let creation = CreateInterceptor(settings, lockPath: "\(socketPath).network.lock")
        ProxySession(client: client, docker: docker, creation).run()
      }
      if let child { sessions.insert(child) }
    } catch {
      guard refusals.count < Self.refusalCountMax else { return }
      let child: Int32? = ChildProcesses.start {
        for one in own { one.close() }
        Self.sendError(client, error)
      }
      if let child { refusals.insert(child) }
    }
  }

  /// The kernel decides, by the client's rights to Docker's socket; nothing is read before.
  private func admit(_ client: Descriptor) throws(ProxyError) -> Descriptor {
    guard sessions.count < Self.sessionCountMax else {
      throw ProxyError(
        503,
        "the proxy has reached its limit of \(Self.sessionCountMax) connections; close some first")
    }
    do { return try client.connectAsPeer(to: settings.engineSocket) } catch {
      let isDenied: Bool = error.code == EACCES || error.code == EPERM
      throw ProxyError(
        isDenied ? 403 : 503,
        "cannot connect to Docker at \(settings.engineSocket): \(error); "
          + (isDenied ? "use sudo -E, or join the group of that socket" : "start Docker"))
    }
  }

  /// Clients take an answer that comes before their request for a broken connection.
  private static func sendError(_ client: Descriptor, _ refusal: ProxyError) {
    var wishes: [pollfd] = [pollfd(fd: client.number, events: Int16(POLLIN), revents: 0)]
    Descriptor.wait(for: &wishes, milliseconds: 2000)
    var request: [UInt8] = []
    _ = try? client.read(into: &request, limit: 1 << 16)
    _ = try? client.write(refusal.answer)
  }
}

/// With whom the proxy talks, and what it gives containers.
package struct ProxySettings: Sendable {
  /// The socket of Docker's own API.
  package var engineSocket: String
  /// That of weftd.
  package var daemonSocket: String
  /// What Docker calls weftd's driver.
  package var driver: String = "weft"
  /// Whether containers without `WEAVE_CIDR` join the overlay.
  package var attachesAll: Bool = true
  /// Whether containers get Weft's resolver, and their name as host name.
  package var setsResolver: Bool = true

  /// The usual choices.
  package init(engineSocket: String, daemonSocket: String) {
    self.engineSocket = engineSocket
    self.daemonSocket = daemonSocket
  }
}

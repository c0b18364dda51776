// SPDX-License-Identifier: Apache-2.0

package import APICore
import DockerClient
import Glibc
import Posix

/// The proxy's listener.
///
/// Like sshd, it forks a process per connection, so a crash affects only one client and connections
/// survive a listener restart.
package struct ProxyServer {
  /// The socket path that `weft launch` uses.
  package static let defaultSocketPath: String = "/run/weft-docker.sock"
  /// The maximum number of concurrent connections.
  private static let sessionCountMax: Int = 2048
  /// The maximum number of children that send a rejection. Further rejected clients are just
  /// disconnected.
  private static let refusalCountMax: Int = 16

  private let socketPath: String
  private let settings: ProxySettings
  private var sessionPIDs: Set<Int32> = []
  /// The child processes that only send an error response to a refused client.
  private var refusalPIDs: Set<Int32> = []

  package init(socketPath: String, _ settings: ProxySettings) {
    self.socketPath = socketPath
    self.settings = settings
  }

  /// Serves until the process is killed. The process must be single-threaded because it forks.
  package mutating func run() throws(RequestValidationError) -> Never {
    let (lock, listener): (RelayEnd, RelayEnd)
    do {
      lock = RelayEnd(
        number: try FileDescriptor.locking("\(socketPath).lock", isWaiting: false).leak())
      listener = try RelayEnd.listening(at: socketPath)
    } catch {
      throw RequestValidationError(
        "cannot listen at \(socketPath): "
          + (error.code == EWOULDBLOCK ? "another proxy is listening there" : "\(error)"),
        accepted: "another path, or run as root")
    }
    // splice(2) has no equivalent of MSG_NOSIGNAL.
    signal(SIGPIPE, SIG_IGN)
    ContainerCreateRequest.warmUp()
    while true {
      var pollEntries: [pollfd] = [pollfd(fd: listener.number, events: Int16(POLLIN), revents: 0)]
      RelayEnd.wait(
        for: &pollEntries, milliseconds: sessionPIDs.isEmpty && refusalPIDs.isEmpty ? -1 : 2000)
      while let child = ChildProcesses.collect() {
        _ = sessionPIDs.remove(child) ?? refusalPIDs.remove(child)
      }
      guard let client = try? listener.accept() else { continue }
      serve(client, closing: [lock, listener])
      client.close()
    }
  }

  private mutating func serve(_ client: RelayEnd, closing own: [RelayEnd]) {
    do {
      let docker: RelayEnd = try admit(client)
      defer { docker.close() }
      let child: Int32? = ChildProcesses.start {
        for one in own { one.close() }
        let creation = ContainerCreateInterceptor(settings, lockPath: "\(socketPath).network.lock")
        ProxySession(client: client, docker: docker, creation).run()
      }
      if let child { sessionPIDs.insert(child) }
    } catch {
      guard refusalPIDs.count < Self.refusalCountMax else { return }
      let child: Int32? = ChildProcesses.start {
        for one in own { one.close() }
        Self.sendError(client, error)
      }
      if let child { refusalPIDs.insert(child) }
    }
  }

  /// Connects to Docker with the client's credentials, so that the kernel checks access before any
  /// input is read.
  private func admit(_ client: RelayEnd) throws(DockerError) -> RelayEnd {
    guard sessionPIDs.count < Self.sessionCountMax else {
      throw DockerError(
        503,
        "the proxy has reached its limit of \(Self.sessionCountMax) connections; close some first")
    }
    do { return try client.connectAsPeer(to: settings.engineSocket) } catch {
      throw Self.connectionError(code: error.code, path: settings.engineSocket)
    }
  }

  /// Returns the response for an errno of connecting to Docker's socket.
  static func connectionError(code: Int32, path: String) -> DockerError {
    let problem: String = "cannot connect to Docker at \(path): \(Errno(code))"
    switch code {
    case EACCES, EPERM:
      return DockerError(403, problem + "; use sudo -E, or join the group of that socket")
    case ENOENT, ECONNREFUSED:
      return DockerError(503, problem + "; start Docker")
    case EAGAIN:
      // A non-blocking Unix socket reports this if the listener's backlog is full (connect(2)).
      return DockerError(503, problem + "; too many connections are waiting, so retry later")
    default:
      return DockerError(503, problem)
    }
  }

  /// Sends an error after waiting for the request, because clients treat an earlier response as a
  /// broken connection.
  private static func sendError(_ client: RelayEnd, _ refusal: DockerError) {
    var pollEntries: [pollfd] = [pollfd(fd: client.number, events: Int16(POLLIN), revents: 0)]
    RelayEnd.wait(for: &pollEntries, milliseconds: 2000)
    var request: [UInt8] = []
    _ = try? client.read(into: &request, limit: 1 << 16)
    _ = try? client.write(refusal.response)
  }
}

/// The configuration of the Docker API proxy.
package struct ProxySettings: Sendable {
  /// The path of the Docker Engine API socket.
  package var engineSocket: String
  /// The path of Docker's daemon.json.
  package var engineSettings: String = "/etc/docker/daemon.json"
  /// The path of weftd's API socket.
  package var daemonSocket: String
  /// The name of Weft's network driver in Docker.
  package var driver: String = "weft"
  /// Whether containers without `WEAVE_CIDR` join the overlay.
  package var attachesAll: Bool = true
  /// Whether to set containers' DNS server and hostname.
  package var setsResolver: Bool = true
  /// Whether weftd maintains the host's table for containers' second DNS server.
  package var hasDNSFallback: Bool = true
  /// Whether descriptions of containers show the overlay address.
  package var rewritesInspect: Bool = false

  /// A client of the proxy starts a stopped Docker, as it would on Docker's own socket.
  var docker: DockerClient { DockerClient(socketPath: engineSocket) { _ in false } }

  package init(engineSocket: String, daemonSocket: String) {
    self.engineSocket = engineSocket
    self.daemonSocket = daemonSocket
  }
}

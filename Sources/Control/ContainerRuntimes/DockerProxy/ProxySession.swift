// SPDX-License-Identifier: Apache-2.0

import DockerClient
import Glibc
import HTTP

/// Relays one client connection to Docker, one request at a time.
///
/// If either side sends something other than HTTP, or Docker hijacks the connection for container
/// streams, the rest is forwarded without parsing.
final class ProxySession {
  /// The parser state of one direction.
  private enum StreamState {
    case head
    case body(HTTPBodyParser)
    /// The message is being buffered in full, so that it can be rewritten.
    case held(BufferedHTTPMessage)
  }

  /// A request whose response is not yet complete.
  private struct PendingRequest {
    let method: String
    /// Whether the response identifies a new container to connect to the overlay.
    var isJoining: Bool = false
    var warnings: [String] = []
    /// Whether the response describes containers whose addresses are to be rewritten.
    var isInspecting: Bool = false

    func needsResponse(withStatus status: Int) -> Bool {
      isInspecting ? status == 200 : status == 201 && (isJoining || !warnings.isEmpty)
    }
  }

  private let client: RelayEnd
  private let docker: RelayEnd
  private let creation: ContainerCreateInterceptor
  private let requests: StreamRelay
  private let responses: StreamRelay
  private var requestState: StreamState = .head
  private var responseState: StreamState = .head
  /// The request that awaits Docker's response; nil between requests.
  private var exchange: PendingRequest?
  /// Whether the current response is an interim 1xx (RFC 9110, section 15.2).
  private var isInterim: Bool = false
  /// Whether HTTP parsing has stopped and bytes are relayed unchanged.
  private var isOpaque: Bool = false
  private var hasClientGone: Bool = false
  private var hasDockerGone: Bool = false

  init(client: RelayEnd, docker: RelayEnd, _ creation: ContainerCreateInterceptor) {
    self.client = client
    self.docker = docker
    self.creation = creation
    requests = StreamRelay(from: client, to: docker)
    responses = StreamRelay(from: docker, to: client)
  }

  /// Relays until one side has closed and all its data has been delivered.
  func run() {
    while true {
      while !isOpaque, readResponse() || readRequest() {}
      // Connect a created container even if the client has disconnected.
      let isJoining: Bool = exchange?.isJoining == true && !responses.isOver
      if hasClientGone, !isJoining, requests.isOver || requests.isPaused && !requests.wantsToWrite {
        return
      }
      if responses.isOver, requests.isOver || hasDockerGone { return }
      let hasAsked: Bool = (!isJoining || requests.wantsToWrite) && requests.move()
      let hasAnswered: Bool = responses.move()
      if !hasAsked, !hasAnswered { wait(isReadingClient: !isJoining) }
    }
  }

  private func wait(isReadingClient: Bool) {
    func pollEntry(_ one: RelayEnd, reads: Bool, writes: Bool, hasGone: Bool) -> pollfd {
      let events: Int32 = (reads ? POLLIN : 0) | (writes ? POLLOUT : 0)
      // Exclude a closed socket, because poll always reports POLLHUP.
      return pollfd(fd: hasGone && events == 0 ? -1 : one.number, events: Int16(events), revents: 0)
    }
    var pollEntries: [pollfd] = [
      pollEntry(
        client, reads: isReadingClient && requests.wantsToRead, writes: responses.wantsToWrite,
        hasGone: hasClientGone),
      pollEntry(
        docker, reads: responses.wantsToRead, writes: requests.wantsToWrite,
        hasGone: hasDockerGone),
    ]
    RelayEnd.wait(for: &pollEntries)
    if pollEntries[0].revents & Int16(POLLHUP) != 0 { hasClientGone = true }
    if pollEntries[1].revents & Int16(POLLHUP) != 0 { hasDockerGone = true }
  }

  private func becomeOpaque() {
    (isOpaque, exchange, requests.isPaused) = (true, nil, false)
    requests.pass(.max)
    responses.pass(.max)
  }

  /// Sends an error response and half-closes the Docker connection, which ends the session.
  private func end(with refusal: DockerError) {
    responses.replace(responses.inbox.count, by: refusal.response)
    requests.abandon()
    docker.endWriting()
  }

  /// Forwards the next part of a body. Returns the next state, or nil if more input is needed.
  private func pass(_ frames: HTTPBodyParser, by pump: StreamRelay) -> StreamState? {
    var frames: HTTPBodyParser = frames
    switch frames.next(in: pump.inbox[...]) {
    case .end: return .head
    case .incomplete: return nil
    case .malformed: becomeOpaque()
    case .piece(let count, _): pump.pass(count)
    }
    return .body(frames)
  }

  // MARK: Requests

  /// Processes one step of client input. Returns false if no progress is possible.
  private func readRequest() -> Bool {
    guard requests.isAtRest, !requests.isOver else { return false }
    switch requestState {
    case .head:
      requests.isPaused = exchange != nil
      return exchange == nil && readRequestHead()
    case .body(let frames):
      guard let next = pass(frames, by: requests) else { return false }
      requestState = next
    case .held(var message):
      // Drop the second reference to avoid copying the buffer on each append.
      requestState = .head
      switch message.read(requests.inbox) {
      case .incomplete:
        requestState = .held(message)
        return false
      case .malformed: becomeOpaque()
      case .complete:
        do { try forward(request: message) } catch { end(with: error) }
      case .tooLong: end(with: DockerError(413, "a creation request is limited to 16 MiB"))
      }
    }
    return true
  }

  private func readRequestHead() -> Bool {
    // Some clients end a body with an empty line (RFC 9112, 2.2).
    let blankCount: Int = requests.inbox.prefix { $0 == 13 || $0 == 10 }.count
    requests.pass(blankCount)
    let reading: HTTPMessageHead.ParseResult = HTTPMessageHead.read(requests.inbox)
    if case .incomplete = reading { return false }
    guard case .complete(let head, let length) = reading, let frames = head.requestBody else {
      becomeOpaque()
      return true
    }
    if ContainerCreateRequest.isOne(head) || NetworkCreateInterceptor.applies(to: head)
      || ReplicaInterceptor.connectsNetwork(head)
    {
      requestState = .held(BufferedHTTPMessage(head, length: length, frames))
      if head.values(of: "expect").map({ $0.lowercased() }) == ["100-continue"] {
        responses.replace(0, by: Array("HTTP/1.1 100 Continue\r\n\r\n".utf8))
      }
    } else {
      ReplicaInterceptor(creation.settings).drain(before: head)
      (requestState, exchange) = (.body(frames), PendingRequest(method: head.method))
      exchange?.isInspecting =
        creation.settings.rewritesInspect && InspectRewriter.applies(to: head)
      requests.pass(length)
    }
    return true
  }

  private func forward(request message: BufferedHTTPMessage) throws(DockerError) {
    var pending = PendingRequest(method: message.head.method)
    var body: [UInt8]?
    if NetworkCreateInterceptor.applies(to: message.head) {
      body = try NetworkCreateInterceptor(creation.settings).rewrite(message.content)
    } else if ReplicaInterceptor.connectsNetwork(message.head) {
      body = ReplicaInterceptor(creation.settings).rewrite(connect: message)
      body =
        EndpointMarker(creation.settings).rewrite(
          connect: body ?? message.content, to: String(message.head.route[1]), creation.settings)
        ?? body
    } else if let change = try creation.change(message) {
      body = change.body
      pending.isJoining = change.isJoining
      pending.warnings = change.warnings
    }
    exchange = pending
    guard let body else { return requests.pass(message.length) }
    requests.replace(message.length, by: message.head.message(with: body))
  }

  // MARK: Responses

  /// Processes one step of Docker's response. Returns false if no progress is possible.
  private func readResponse() -> Bool {
    guard responses.isAtRest else { return false }
    switch responseState {
    case .head: return readResponseHead()
    case .body(let frames):
      guard let next = pass(frames, by: responses) else { return false }
      responseState = next
      if case .head = next, !isInterim { exchange = nil }
    case .held(var message):
      responseState = .head
      switch message.read(responses.inbox) {
      case .incomplete:
        responseState = .held(message)
        return false
      case .malformed, .tooLong: becomeOpaque()
      case .complete:
        if let exchange { forward(message, to: exchange) }
        exchange = nil
      }
    }
    return true
  }

  private func forward(_ response: BufferedHTTPMessage, to request: PendingRequest) {
    if request.isJoining {
      do { try creation.join(response) } catch { return end(with: error) }
    }
    let body: [UInt8]? =
      request.isInspecting
      ? InspectRewriter(daemonSocket: creation.settings.daemonSocket).rewrite(response.content)
      : ContainerCreateInterceptor.adding(request.warnings, to: response.content)
    guard let body else { return responses.pass(response.length) }
    responses.replace(response.length, by: response.head.message(with: body))
  }

  private func readResponseHead() -> Bool {
    let reading: HTTPMessageHead.ParseResult = HTTPMessageHead.read(responses.inbox)
    if case .incomplete = reading { return false }
    guard case .complete(let head, let length) = reading, let exchange,
      let frames = head.responseBody(to: exchange.method)
    else {
      becomeOpaque()
      return true
    }
    isInterim = head.status < 200
    if exchange.needsResponse(withStatus: head.status) {
      responseState = .held(BufferedHTTPMessage(head, length: length, frames))
    } else {
      responseState = .body(frames)
      responses.pass(length)
    }
    return true
  }
}

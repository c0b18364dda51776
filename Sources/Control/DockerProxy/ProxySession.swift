// SPDX-License-Identifier: Apache-2.0

import Glibc

/// A client's connection and its own one with Docker; one request is under way at a time.
///
/// From the moment at which either side says something that is no HTTP, or Docker takes the
/// connection over for a container's streams, all bytes pass without a look.
final class ProxySession {
  /// Where one direction is.
  private enum StreamState {
    case head
    case body(HTTPBodyParser)
    case held(BufferedMessage)
  }

  /// A request whose answer has not ended.
  private struct PendingRequest {
    let method: String
    /// Whether the answer names a container that is to join the overlay.
    var isJoining: Bool = false
  }

  private let client: Descriptor
  private let docker: Descriptor
  private let creation: CreateInterceptor
  private let requests: StreamRelay
  private let answers: StreamRelay
  private var request: StreamState = .head
  private var answer: StreamState = .head
  private var exchange: PendingRequest?
  /// Whether the head that is being passed is not the answer's last one (RFC 9110, 15.2).
  private var isInterim: Bool = false
  private var isOpaque: Bool = false
  private var hasClientGone: Bool = false
  private var hasDockerGone: Bool = false

  init(client: Descriptor, docker: Descriptor, _ creation: CreateInterceptor) {
    self.client = client
    self.docker = docker
    self.creation = creation
    requests = StreamRelay(from: client, to: docker)
    answers = StreamRelay(from: docker, to: client)
  }

  /// Returns when one side has closed, and the other has got all that it said.
  func run() {
    while true {
      while !isOpaque, readResponse() || readRequest() {}
      // A container that Docker makes is connected, whether or not the client waits for that.
      let isJoining: Bool = exchange?.isJoining == true && !answers.isOver
      if hasClientGone, !isJoining, requests.isOver || requests.isPaused && !requests.wantsToWrite {
        return
      }
      if answers.isOver, requests.isOver || hasDockerGone { return }
      let hasAsked: Bool = (!isJoining || requests.wantsToWrite) && requests.move()
      let hasAnswered: Bool = answers.move()
      if !hasAsked, !hasAnswered { wait(isReadingClient: !isJoining) }
    }
  }

  private func wait(isReadingClient: Bool) {
    func wish(_ one: Descriptor, reads: Bool, writes: Bool, hasGone: Bool) -> pollfd {
      let events: Int32 = (reads ? POLLIN : 0) | (writes ? POLLOUT : 0)
      // A hang-up is reported unasked, again and again.
      return pollfd(fd: hasGone && events == 0 ? -1 : one.number, events: Int16(events), revents: 0)
    }
    var wishes: [pollfd] = [
      wish(
        client, reads: isReadingClient && requests.wantsToRead, writes: answers.wantsToWrite,
        hasGone: hasClientGone),
      wish(
        docker, reads: answers.wantsToRead, writes: requests.wantsToWrite, hasGone: hasDockerGone),
    ]
    Descriptor.wait(for: &wishes)
    if wishes[0].revents & Int16(POLLHUP) != 0 { hasClientGone = true }
    if wishes[1].revents & Int16(POLLHUP) != 0 { hasDockerGone = true }
  }

  private func becomeOpaque() {
    (isOpaque, exchange, requests.isPaused) = (true, nil, false)
    requests.pass(.max)
    answers.pass(.max)
  }

  /// Answers in Docker's place; Docker then closes its connection, and so ours ends.
  private func end(with refusal: ProxyError) {
    answers.replace(answers.inbox.count, by: refusal.answer)
    requests.abandon()
    docker.endWriting()
  }

  /// Passes the next piece of a body; gives where that leads, or nil if more has to arrive.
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

  /// Takes one step in what the client has said; false if there is none to take.
  private func readRequest() -> Bool {
    guard requests.isAtRest, !requests.isOver else { return false }
    switch request {
    case .head:
      requests.isPaused = exchange != nil
      return exchange == nil && readRequestHead()
    case .body(let frames):
      guard let next = pass(frames, by: requests) else { return false }
      request = next
    case .held(var message):
      // Or its content would be copied for each piece.
      request = .head
      switch message.read(requests.inbox) {
      case .incomplete:
        request = .held(message)
        return false
      case .malformed: becomeOpaque()
      case .complete: create(message)
      case .tooLong: end(with: ProxyError(413, "a container creation request is limited to 16 MiB"))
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
    if CreateRequest.isOne(head) {
      request = .held(BufferedMessage(head, length: length, frames))
      if head.values(of: "expect").map({ $0.lowercased() }) == ["100-continue"] {
        answers.replace(0, by: Array("HTTP/1.1 100 Continue\r\n\r\n".utf8))
      }
    } else {
      (request, exchange) = (.body(frames), PendingRequest(method: head.method))
      requests.pass(length)
    }
    return true
  }

  private func create(_ message: BufferedMessage) {
    do {
      let change: CreateInterceptor.RewrittenRequest? = try creation.change(message)
      exchange = PendingRequest(method: message.head.method, isJoining: change?.isJoining == true)
      guard let change else { return requests.pass(message.length) }
      requests.replace(message.length, by: message.head.message(with: change.body))
    } catch {
      end(with: error)
    }
  }

  // MARK: Answers

  /// The same for Docker.
  private func readResponse() -> Bool {
    guard answers.isAtRest else { return false }
    switch answer {
    case .head: return readResponseHead()
    case .body(let frames):
      guard let next = pass(frames, by: answers) else { return false }
      answer = next
      if case .head = next, !isInterim { exchange = nil }
    case .held(var message):
      answer = .head
      switch message.read(answers.inbox) {
      case .incomplete:
        answer = .held(message)
        return false
      case .malformed, .tooLong: becomeOpaque()
      case .complete:
        exchange = nil
        do {
          try creation.join(message)
          answers.pass(message.length)
        } catch {
          end(with: error)
        }
      }
    }
    return true
  }

  private func readResponseHead() -> Bool {
    let reading: HTTPMessageHead.ParseResult = HTTPMessageHead.read(answers.inbox)
    if case .incomplete = reading { return false }
    guard case .complete(let head, let length) = reading, let exchange,
      let frames = head.responseBody(to: exchange.method)
    else {
      becomeOpaque()
      return true
    }
    isInterim = head.status < 200
    if exchange.isJoining, head.status == 201 {
      answer = .held(BufferedMessage(head, length: length, frames))
    } else {
      answer = .body(frames)
      answers.pass(length)
    }
    return true
  }
}

// SPDX-License-Identifier: Apache-2.0

import DNS
import Foundation
import Inet
import Synchronization

/// A scriptable upstream DNS server on UDP and TCP.
final class MockServer: Sendable {
  /// Returns the encoded responses to a query.
  typealias Behaviour = @Sendable (DNSMessage, DNSTransport) -> [[UInt8]]

  private let isStopped = Atomic(false)
  private let queries = Mutex<[(DNSMessage, DNSTransport)]>([])

  init(at address: SocketAddress, _ behaviour: @escaping Behaviour) throws {
    let (datagrams, listener) = (try TestSocket(.udp), try TestSocket(.tcp))
    try datagrams.bind(to: address)
    try listener.bind(to: address)
    try listener.listen()
    let (first, second) = (Mock(self, behaviour), Mock(self, behaviour))
    Thread.detachNewThread {
      while !first.isStopped {
        if datagrams.isReady(within: 20) { datagrams.reply { first.answers($0, .udp) } }
      }
    }
    Thread.detachNewThread {
      while !second.isStopped {
        if listener.isReady(within: 20) { second.serve(try? listener.accept()) }
      }
    }
  }

  deinit { isStopped.store(true, ordering: .relaxed) }

  /// The queries received so far.
  var heard: [(query: DNSMessage, transport: DNSTransport)] { queries.withLock { $0 } }

  /// A server thread's handle, which does not retain the server.
  private final class Mock: @unchecked Sendable {
    private weak let server: MockServer?
    private let behaviour: Behaviour

    init(_ server: MockServer, _ behaviour: @escaping Behaviour) {
      self.server = server
      self.behaviour = behaviour
    }

    var isStopped: Bool { server?.isStopped.load(ordering: .relaxed) ?? true }

    func answers(_ bytes: [UInt8], _ transport: DNSTransport) -> [[UInt8]] {
      guard let query = try? DNSMessage(bytes) else { return [] }
      server?.queries.withLock { $0.append((query, transport)) }
      return behaviour(query, transport)
    }

    func serve(_ connection: TestSocket?) {
      var stream = TCPMessageFramer()
      guard let connection, let bytes = connection.receive() else { return }
      stream.append(bytes)
      guard let query = try? stream.next() else { return }
      for answer in answers(query, .tcp) { connection.send(TCPMessageFramer.framed(answer) ?? []) }
    }
  }

  /// Returns a response with `count` A records, starting at 192.0.2.`first`.
  static func answer(
    _ query: DNSMessage, first: UInt32 = 1, count: UInt32 = 1, code: ResponseCode = .noError
  ) -> DNSMessage {
    var answer = query
    answer.flags = [.response, .recursionDesired, .recursionAvailable]
    answer.code = code
    answer.answers = (0..<count).map { index in
      DNSRecord(
        query.questions[0].name, .a, timeToLive: 60,
        data: [192, 0, 2, UInt8(truncatingIfNeeded: first + index)])
    }
    return answer
  }
}

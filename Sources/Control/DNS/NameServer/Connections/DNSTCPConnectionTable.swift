// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import NIOCore

/// Tracks TCP client connections and answers their queries. Confined to the event loop.
final class DNSTCPConnectionTable {
  private let options: NameServer.Options
  private let loop: any EventLoop
  private let counters: QueryCounters
  private let quotaLog: QuotaViolationLog
  private let forwarder: UpstreamDNSForwarder
  private var tcpResponder: TCPResponder
  private var connections: [ObjectIdentifier: DNSTCPClientConnection] = [:]
  private var timeoutCheck: Scheduled<Void>?

  init(
    _ options: NameServer.Options, _ loop: any EventLoop, _ tables: SharedNameTable,
    _ counters: QueryCounters,
    _ quotaLog: QuotaViolationLog, _ forwarder: UpstreamDNSForwarder
  ) {
    self.options = options
    self.loop = loop
    self.counters = counters
    self.quotaLog = quotaLog
    self.forwarder = forwarder
    tcpResponder = TCPResponder(tables)
  }

  /// Adds a connection. At the limit, evicts the longest-idle connection of the address that has
  /// the most.
  func add(_ connection: DNSTCPClientConnection) {
    if connections.count >= options.connectionsMax {
      var counts: [IPv4Address: Int] = [connection.source: 1]
      for other in connections.values { counts[other.source, default: 0] += 1 }
      let most = counts.values.max()
      let candidates = connections.values.filter { counts[$0.source] == most }
      if let idle = candidates.min(by: { $0.lastUse < $1.lastUse }) {
        counters.count(.crowded)
        quotaLog.add(idle.source, .connections)
        remove(idle)
        idle.close()
      }
    }
    connections[ObjectIdentifier(connection)] = connection
    startWatch()
  }

  func remove(_ connection: DNSTCPClientConnection) {
    connections[ObjectIdentifier(connection)] = nil
  }

  func closeAll() {
    timeoutCheck?.cancel()
    for connection in connections.values { connection.close() }
    connections = [:]
  }

  /// Periodically closes idle connections while any exist.
  private func startWatch() {
    guard timeoutCheck == nil, !connections.isEmpty else { return }
    let pause = TimeAmount(options.idleTime / 4)
    timeoutCheck = loop.assumeIsolated().scheduleTask(in: pause) { [self] in
      timeoutCheck = nil
      let limit = NIODeadline.now() - TimeAmount(options.idleTime)
      for connection in connections.values where connection.lastUse < limit {
        // A client waiting for an upstream response is not idle.
        guard !connection.isWaiting else { continue }
        if connection.isSlow { counters.count(.slow) }
        remove(connection)
        connection.close()
      }
      startWatch()
    }
  }

  /// Returns the response, or nil if the query was dropped or forwarded
  /// (`DNSTCPClientConnection.deliver`).
  func answer(_ query: [UInt8], for connection: DNSTCPClientConnection) -> ByteBuffer? {
    let outcome = tcpResponder.answer(query, for: connection.source)
    switch outcome {
    case .answer(let length, let type, let code):
      counters.count(type, code, over: .tcp)
      return tcpResponder.message(length: length)
    case .forward:
      let client = NIOLoopBound(connection, eventLoop: loop)
      connection.expectAnswer()
      if !forwarder.sendQuery(query, for: .connection(client), from: connection.source) {
        connection.close()
      }
      return nil
    case .silence:
      counters.count(.malformed)
      return nil
    }
  }

  func countMalformed() { counters.count(.malformed) }
}

/// A `DNSResponder` with a buffer for the largest TCP response.
private struct TCPResponder {
  private var tables: SharedNameTable.Reader
  private var responder = DNSResponder(seed: .random(in: 0 ... .max))
  private var responseBuffer = [UInt8](repeating: 0, count: 65_535)

  init(_ tables: SharedNameTable) { self.tables = SharedNameTable.Reader(tables) }

  mutating func answer(_ query: [UInt8], for source: IPv4Address) -> QueryOutcome {
    tables.refresh()
    return TCPResponder.write(query, source, tables.table, &responder, &responseBuffer)
  }

  private static func write(
    _ query: [UInt8], _ source: IPv4Address, _ table: NameTable, _ responder: inout DNSResponder,
    _ responseBuffer: inout [UInt8]
  ) -> QueryOutcome {
    var space = responseBuffer.mutableSpan
    return responder.answer(query.span, over: .tcp, from: table, for: source, into: &space)
  }

  /// Returns the last response with its length prefix.
  func message(length: Int) -> ByteBuffer {
    var buffer = ByteBuffer()
    buffer.reserveCapacity(length + 2)
    buffer.writeInteger(UInt16(truncatingIfNeeded: length))
    buffer.writeBytes(responseBuffer[..<length])
    return buffer
  }
}

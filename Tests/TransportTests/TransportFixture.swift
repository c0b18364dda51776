// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Logging
import Mesh
import TestSupport
import Testing

@testable import Transport

/// The parent suite of all socket tests, serialised because some count process-wide resources.
@Suite(.serialized) enum SocketTests {}

/// A transport that records its events for tests to wait on.
final class TransportFixture: Sendable {
  let transport: NIOMeshTransport
  let record: Record
  private let host: UnderlayAddress

  /// Listens on an ephemeral port. `consumes` marks received data as consumed automatically.
  init(
    consumes: Bool = true, address: String = "127.0.0.1",
    _ change: (inout TransportOptions) -> Void = { _ in },
    reaction: (@Sendable (Record, MeshInput) -> Void)? = nil
  ) throws {
    host = try #require(UnderlayAddress(address))
    var options = TransportOptions()
    options.listen = UnderlaySocketAddress(host, port: 0)
    options.acceptBurst = 1000
    change(&options)
    let record = Record(consumes: consumes, reaction: reaction)
    self.record = record
    let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
    transport = try NIOMeshTransport(options: options, logger: logger) { record.add($0) }
    record.attach(transport)
  }

  deinit { transport.stop() }

  var address: UnderlaySocketAddress { UnderlaySocketAddress(host, port: transport.localPort) }

  /// Connects to `other` and returns both ends' session IDs.
  func dial(
    _ other: TransportFixture, number: UInt64 = 1
  ) throws -> (ours: SessionIdentifier, theirs: SessionIdentifier) {
    let ours = SessionIdentifier(number)
    transport.dial(ours, other.address)
    let local = try record.need { $0.dialed[ours] }
    let theirs = try other.record.need { $0.callers[local] }
    return (ours, theirs)
  }

  /// Waits until the counters satisfy a condition.
  func wait(
    sourceLocation: SourceLocation = #_sourceLocation, _ holds: (TransportCounts) -> Bool
  ) {
    let met = eventually { holds(transport.counts) }
    #expect(met, "\(transport.counts)", sourceLocation: sourceLocation)
  }
}

/// Polls a condition for about a minute.
func eventually(_ holds: () throws -> Bool) rethrows -> Bool {
  try becomesTrue(holds)
}

/// A thread-safe log of a transport's events.
final class Record: @unchecked Sendable {
  // The condition's lock protects all state below.
  private let condition = NSCondition()
  private let consumes: Bool
  private let reaction: (@Sendable (Record, MeshInput) -> Void)?
  private weak var transport: NIOMeshTransport?
  private var held: [MeshInput] = []
  private var unconsumed: [SessionIdentifier: Int] = [:]

  struct Story {
    var inputs: [MeshInput] = []
    var accepted: [SessionIdentifier] = []
    /// Accepted sessions, by remote address.
    var callers: [UnderlaySocketAddress: SessionIdentifier] = [:]
    /// The local addresses of dialled sessions.
    var dialed: [SessionIdentifier: UnderlaySocketAddress] = [:]
    var received: [SessionIdentifier: [UInt8]] = [:]
    var ends: [SessionIdentifier: String] = [:]
    /// Each session's congestion events, in order.
    var congestion: [SessionIdentifier: [Bool]] = [:]
    /// The peak unconsumed byte count of any session.
    var unconsumedMost = 0
    /// Event ordering violations.
    var breaches: [String] = []
  }
  private var story = Story()

  init(consumes: Bool, reaction: (@Sendable (Record, MeshInput) -> Void)?) {
    self.consumes = consumes
    self.reaction = reaction
  }

  func attach(_ transport: NIOMeshTransport) {
    condition.withLock { self.transport = transport }
  }

  var accepted: [SessionIdentifier] { read { $0.accepted } }

  func read<Value>(_ body: (Story) -> Value) -> Value { condition.withLock { body(story) } }

  func use(_ body: (NIOMeshTransport) -> Void) {
    if let transport = condition.withLock({ transport }) { body(transport) }
  }

  /// Waits up to a minute for `body` to return a value.
  func wait<Value>(_ body: (Story) -> Value?) -> Value? {
    let deadline = Date(timeIntervalSinceNow: 60)
    return condition.withLock {
      while true {
        if let value = body(story) { return value }
        guard condition.wait(until: deadline) else { return body(story) }
      }
    }
  }

  /// Like `wait`, but throws on timeout.
  ///
  /// Callers avoid `#require` because closures in macro arguments can be confused with nearby ones.
  func need<Value>(
    sourceLocation: SourceLocation = #_sourceLocation, _ body: (Story) -> Value?
  ) throws -> Value {
    let value = wait(body)
    return try #require(value, sourceLocation: sourceLocation)
  }

  func add(_ input: MeshInput) {
    let transport = condition.withLock {
      record(input)
      condition.broadcast()
      return self.transport
    }
    reaction?(self, input)
    guard consumes, let transport else { return }
    guard case .received(let session, let bytes) = input else { return }
    condition.withLock { unconsumed[session, default: 0] -= bytes.count }
    transport.consumed(bytes.count, on: session)
  }

  /// Marks bytes as consumed when `consumes` is false.
  func consume(_ count: Int, on session: SessionIdentifier) {
    condition.withLock { unconsumed[session, default: 0] -= count }
    use { $0.consumed(count, on: session) }
  }

  private func record(_ input: MeshInput) {
    story.inputs.append(input)
    switch input {
    case .accepted(let session, let remote, _):
      story.accepted.append(session)
      story.callers[remote] = session
    case .dialed(let session, _, let local): story.dialed[session] = local
    case .dialFailed(let session, let reason): story.ends[session] = reason
    case .received(let session, let bytes):
      if story.dialed[session] == nil && !story.accepted.contains(session) {
        story.breaches.append("bytes before \(session) was opened")
      }
      if story.ends[session] != nil { story.breaches.append("bytes after \(session) was closed") }
      story.received[session, default: []] += bytes
      unconsumed[session, default: 0] += bytes.count
      story.unconsumedMost = max(story.unconsumedMost, unconsumed[session, default: 0])
    case .closed(let session, let reason):
      if story.ends[session] != nil { story.breaches.append("\(session) was closed twice") }
      story.ends[session] = reason
    case .congested(let session, let isCongested):
      if story.ends[session] != nil {
        story.breaches.append("congestion after \(session) was closed")
      }
      story.congestion[session, default: []].append(isCongested)
    default: story.breaches.append("not the transport's: \(input)")
    }
  }
}

/// Returns a slice of a pseudorandom byte stream with a prime period.
func stream(_ length: Int, from start: Int = 0) -> [UInt8] {
  var bytes: [UInt8] = []
  bytes.reserveCapacity(length)
  while bytes.count < length {
    let place = (start + bytes.count) % streamPeriod.count
    bytes += streamPeriod[place...].prefix(length - bytes.count)
  }
  return bytes
}

private let streamPeriod: [UInt8] = {
  var generator = SeededGenerator(seed: testSeed())
  return generator.bytes(65_521)
}()

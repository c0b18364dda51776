// SPDX-License-Identifier: Apache-2.0

import Posix

/// Forwards one direction of a connection without blocking.
///
/// Input stays in `inbox` until it is passed or replaced. The relay reads only when all output is
/// written, so a slow receiver applies backpressure.
final class StreamRelay {
  /// The read size in bytes for data that must be parsed.
  private static let readLength: Int = 4096
  private static let pipeCapacity: Int = 1 << 20

  private let source: RelayEnd
  private let sink: RelayEnd
  /// The pipe for splice(2), created for the first large body and closed at process exit.
  private var pipe: (outlet: RelayEnd, inlet: RelayEnd)?
  /// The number of bytes in the pipe, which are written before `outbox`.
  private var pipedCount: Int = 0
  private var outbox: [UInt8] = []
  /// The number of bytes marked for forwarding that have not been received yet.
  private var unseenCount: Int = 0
  private var hasSourceEnded: Bool = false

  /// Received bytes that have not been passed or replaced.
  private(set) var inbox: [UInt8] = []
  /// Whether the relay has finished writing.
  private(set) var isOver: Bool = false
  /// While set, read-ahead is limited and EOF is not forwarded until `inbox` is empty.
  var isPaused: Bool = false

  init(from source: RelayEnd, to sink: RelayEnd) {
    self.source = source
    self.sink = sink
  }

  /// Whether all bytes marked for forwarding have been received, so that parsing can resume.
  var isAtRest: Bool { unseenCount == 0 }

  /// Whether output is pending for the sink.
  var wantsToWrite: Bool { !isOver && (pipedCount > 0 || !outbox.isEmpty) }

  /// Whether the relay needs input from the source.
  var wantsToRead: Bool {
    !isOver && !wantsToWrite && !hasSourceEnded && (!isPaused || inbox.count < Self.readLength)
  }

  /// Forwards the next `count` bytes unchanged; `Int.max` forwards the rest of the stream.
  func pass(_ count: Int) {
    let present: Int = min(count, inbox.count)
    outbox += inbox[..<present]
    inbox.removeFirst(present)
    unseenCount = count - present
  }

  /// Sends `bytes` instead of the first `count` bytes of `inbox`.
  func replace(_ count: Int, by bytes: [UInt8]) {
    inbox.removeFirst(count)
    outbox += bytes
  }

  /// Stops writing and shuts down the source for reading, so that the sender's writes fail.
  func abandon() {
    isOver = true
    source.endReading()
  }

  /// Performs one read or write. Returns false if it would block.
  func move() -> Bool {
    if wantsToWrite {
      do { return try write() } catch { abandon() }
    } else if wantsToRead {
      do { return try read() } catch { hasSourceEnded = true }
    } else if isOver || !hasSourceEnded || isPaused && !inbox.isEmpty {
      return false
    } else if inbox.isEmpty {
      isOver = true
      sink.endWriting()
    } else {
      // Forward a truncated message and let the receiver reject it.
      pass(inbox.count)
    }
    return true
  }

  private func write() throws(Errno) -> Bool {
    if let pipe, pipedCount > 0 {
      guard let count = try pipe.outlet.splice(to: sink, limit: pipedCount) else { return false }
      pipedCount -= count
    } else {
      guard let count = try sink.write(outbox) else { return false }
      outbox.removeFirst(count)
    }
    return true
  }

  private func read() throws(Errno) -> Bool {
    if pipe == nil, unseenCount > Self.readLength {
      pipe = try? RelayEnd.pipe(capacity: Self.pipeCapacity)
    }
    let count: Int?
    if let pipe, unseenCount > 0 {
      count = try source.splice(to: pipe.inlet, limit: min(unseenCount, Self.pipeCapacity))
      pipedCount = count ?? 0
      unseenCount -= pipedCount
    } else {
      count = try source.read(into: &inbox, limit: Self.readLength)
      if unseenCount > 0 { pass(unseenCount) }
    }
    hasSourceEnded = count == 0
    return count != nil
  }
}

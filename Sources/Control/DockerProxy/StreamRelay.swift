// SPDX-License-Identifier: Apache-2.0

/// One direction of a connection: moves bytes from a socket to another, and never waits.
///
/// What is read waits in `inbox` until it is passed or dropped. It reads only when all that was
/// passed has been written, so a slow reader holds up the writer and costs no memory.
final class StreamRelay {
  /// Bytes that are read at a time to be looked at.
  private static let readLength: Int = 4096
  private static let pipeCapacity: Int = 1 << 20

  private let source: Descriptor
  private let sink: Descriptor
  /// Made for the first long body, and closed with the process.
  private var pipe: (outlet: Descriptor, inlet: Descriptor)?
  /// Bytes in the pipe, which go before those of `outbox`.
  private var pipedCount: Int = 0
  private var outbox: [UInt8] = []
  /// Bytes that were passed before they have arrived.
  private var unseenCount: Int = 0
  private var hasSourceEnded: Bool = false

  /// What has arrived and is neither passed nor dropped.
  private(set) var inbox: [UInt8] = []
  /// Whether nothing will be written any more.
  private(set) var isOver: Bool = false
  /// While set, little is read ahead, and the end of the source is not passed on before it.
  var isPaused: Bool = false

  init(from source: Descriptor, to sink: Descriptor) {
    self.source = source
    self.sink = sink
  }

  /// Whether `inbox` begins behind all that was passed.
  var isAtRest: Bool { unseenCount == 0 }

  /// Whether it waits for the sink to have room.
  var wantsToWrite: Bool { !isOver && (pipedCount > 0 || !outbox.isEmpty) }

  /// Whether it waits for the source.
  var wantsToRead: Bool {
    !isOver && !wantsToWrite && !hasSourceEnded && (!isPaused || inbox.count < Self.readLength)
  }

  /// Has the next bytes go to the sink as they are; `Int.max` for all that will ever come.
  func pass(_ count: Int) {
    let present: Int = min(count, inbox.count)
    outbox += inbox[..<present]
    inbox.removeFirst(present)
    unseenCount = count - present
  }

  /// Has other bytes go to the sink in the place of the first of `inbox`.
  func replace(_ count: Int, by bytes: [UInt8]) {
    inbox.removeFirst(count)
    outbox += bytes
  }

  /// Writes no more; whoever writes to the source is told so, as by the sink itself.
  func abandon() {
    isOver = true
    source.endReading()
  }

  /// Reads or writes once; false if it would have to wait.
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
      // Half a message is for the other side to judge.
      pass(inbox.count)
    }
    return true
  }

  private func write() throws(Descriptor.Failure) -> Bool {
    if let pipe, pipedCount > 0 {
      guard let count = try pipe.outlet.splice(to: sink, limit: pipedCount) else { return false }
      pipedCount -= count
    } else {
      guard let count = try sink.write(outbox) else { return false }
      outbox.removeFirst(count)
    }
    return true
  }

  private func read() throws(Descriptor.Failure) -> Bool {
    if pipe == nil, unseenCount > Self.readLength {
      pipe = try? Descriptor.pipe(capacity: Self.pipeCapacity)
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

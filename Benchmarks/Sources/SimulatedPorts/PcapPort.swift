// SPDX-License-Identifier: Apache-2.0

public import Dataplane
public import Forwarding
public import Tables

/// A port that replays one pcap file and records its output in another.
///
/// Call `deliver()` and `collect(at:)` on the worker's thread between iterations. Without an input
/// file the port receives nothing; without an output file it discards frames.
public final class PcapPort {
  public struct Options: Sendable {
    public var port: PortIndex
    public var kind: PortKind
    /// The path of the pcap file to replay.
    public var input: String?
    /// The path of the pcap file for transmitted frames.
    public var output: String?

    public init(port: PortIndex, kind: PortKind, input: String?, output: String?) {
      self.port = port
      self.kind = kind
      self.input = input
      self.output = output
    }
  }

  public struct Counts: Sendable, Equatable {
    /// Input frames delivered to the worker.
    public var delivered: UInt64 = 0
    /// Delivered frames that were truncated in the capture.
    public var cut: UInt64 = 0
    /// Input frames skipped for exceeding `Frame.lengthMax`.
    public var tooLong: UInt64 = 0
    /// Frames that the worker transmitted.
    public var sent: UInt64 = 0
  }

  public let options: Options
  public private(set) var counts = Counts()
  /// The next input frame, or nil at the end of the file.
  public private(set) var upcoming: PcapRecord?
  private var reader: PcapReader?
  private var writer: PcapWriter?
  private let port: MemoryPort

  /// Opens both files; `frames` is the worker's memory.
  public init(
    _ options: Options, frames: MappedMemory, ringCapacity: UInt32 = 1024
  ) throws {
    self.options = options
    reader = if let path = options.input { try PcapReader(path: path) } else { nil }
    writer = if let path = options.output { try PcapWriter(path: path) } else { nil }
    port = try MemoryPort(
      port: options.port, kind: options.kind, slot: options.port.number, ringCapacity: ringCapacity,
      frames: frames)
    try readAhead()
  }

  /// Creates the worker's queue, in the slot equal to the port number.
  ///
  /// Call only once. This object must outlive the queue.
  public func queue(counters ends: WorkerResources) -> PortQueue {
    port.queue(frameLengthMax: Frame.lengthMax, fillTarget: 64, counters: ends)
  }

  /// Injects the next input frame. Returns false if the rings cannot take it; retry after running
  /// the worker.
  public func deliver() throws(PcapError) -> Bool {
    guard let record = upcoming else { return true }
    if record.bytes.count > Frame.lengthMax {
      counts.tooLong += 1
    } else {
      guard port.arrive(record.bytes.span) else { return false }
      counts.delivered += 1
      if record.isCut { counts.cut += 1 }
    }
    try readAhead()
    return true
  }

  /// Drains the TX ring into the output file with the given Unix timestamp.
  public func collect(at nanoseconds: UInt64) throws(PcapError) {
    var records: [PcapRecord] = []
    let isWanted = writer != nil
    let count = port.transmit { bytes in
      guard isWanted else { return }
      records.append(
        PcapRecord(nanoseconds: nanoseconds, bytes: bytes.indices.map { bytes[$0] }))
    }
    counts.sent += UInt64(count)
    for record in records { try writer?.append(record) }
  }

  var chunkCount: Int { port.chunkCount }

  /// Flushes the output file.
  public func finish() throws(PcapError) { try writer?.flush() }

  private func readAhead() throws(PcapError) { upcoming = try reader?.next() }
}

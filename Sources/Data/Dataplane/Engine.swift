// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CLinux
public import Forwarding
internal import Glibc
public import Sealing
internal import Synchronization
internal import Telemetry
internal import XDP

/// The data plane as its owner sees it: workers on their cores, ports that come and go, counters.
///
/// Every call blocks until the workers have done their part, which takes microseconds when they are
/// awake; none of them stops another port's traffic. Calls may come from any thread, one at a time.
public final class Engine: Sendable {
  /// How an engine is made.
  public struct Options: Sendable {
    /// One worker on each of these cores.
    public var cores: [Int]
    /// Whether idle workers sleep.
    public var idle: IdleMode
    /// Chunks of 4 KiB for each worker.
    public var frameCount: Int
    /// Whether ports take frames in several pieces, longer than a chunk, where the kernel can.
    public var isMultiPiece = true
    /// How the underlay's program is attached.
    public var underlayMode = XDPMode.automatic
    /// How the programs of stations' ports are attached.
    public var stationMode = XDPMode.automatic
    /// How DPDK is started, if a port needs it.
    public var dpdk = DPDKOptions()

    /// Gathers how to run.
    public init(cores: [Int], idle: IdleMode, frameCount: Int) {
      self.cores = cores
      self.idle = idle
      self.frameCount = frameCount
    }
  }

  /// Workers that an engine can have.
  public static var workerCountMax: Int { SnapshotMemory.workerCountMax }

  /// How the engine was made.
  public let options: Options
  /// What workers read.
  let snapshot: SnapshotMemory
  /// What seals and opens; records in the snapshot name places in it.
  let keys = FrameKeys()
  let pool: WorkerPool
  var hosts: [WorkerHandle] { pool.hosts }
  /// Signalled by workers after new hints; poll it for reading, then `clearLearnEventFD()`.
  public let learnEventFD: CInt
  let ports = Mutex<[PortIndex: any PortDevice]>([:])
  let puntPath: Mutex<OpenPuntPath> = Mutex(OpenPuntPath())
  private let isStopped = Mutex(false)

  /// Maps memory and starts the workers.
  ///
  /// The snapshot memory has a published snapshot.
  public init(options: Options, snapshot: SnapshotMemory) throws(EngineFailure) {
    self.options = options
    self.snapshot = snapshot
    let count = options.cores.count
    guard count > 0, count <= Engine.workerCountMax else { throw .workerCount(count) }
    let handOver: HandoffMemory?
    do { handOver = count > 1 ? try HandoffMemory(workerCount: count) : nil } catch {
      throw .memory(error)
    }
    let events = try Engine.makeEvents(1 + count)
    learnEventFD = events[0]
    let common = WorkerHandle.SharedResources(
      options: options, snapshot: snapshot, learnEventFD: learnEventFD, keys: keys,
      events: Array(events.dropFirst()), handOver: handOver)
    var hosts: [WorkerHandle] = []
    do throws(EngineFailure) {
      for (index, core) in options.cores.enumerated() {
        hosts.append(try WorkerHandle(index: index, core: core, common: common))
      }
    } catch {
      for host in hosts { host.stop() }
      for event in events { close(event) }
      throw error
    }
    pool = WorkerPool(hosts)
  }

  /// Makes event counters; all of them or none.
  private static func makeEvents(_ count: Int) throws(EngineFailure) -> [CInt] {
    var events: [CInt] = []
    for _ in 0..<count {
      let event = clinux_event()
      guard event >= 0 else {
        for made in events { close(made) }
        throw .event(number: -event)
      }
      events.append(event)
    }
    return events
  }

  /// The longest frame that ports carry, in bytes with the Ethernet header: that of the largest MTU
  /// there is, or what fits a chunk where the kernel knows no longer ones (before Linux 6.6).
  public var frameLengthMax: Int {
    options.isMultiPiece && UMEM.isMultiPieceKnown ? Frame.lengthMax : UMEM.frameLengthMax
  }

  /// The longest frame that AF_XDP takes from an underlay whatever its driver is: without frames in
  /// several pieces what drivers put into one page, between the headroom and the kernel's notes.
  ///
  /// Longer ones come through the kernel's sockets.
  public var underlayFrameLengthMax: Int {
    frameLengthMax > UMEM.frameLengthMax ? frameLengthMax : UMEM.pageFrameLengthMax
  }

  /// Workers of the engine.
  public var workerCount: Int { hosts.count }

  /// The hint event was seen.
  public func clearLearnEventFD() { clinux_event_clear(learnEventFD) }

  /// Takes every hint there is.
  public func takeLearnEvents(_ body: (MACLearnEvent) -> Void) {
    for host in hosts { host.takeLearnEvents(body) }
  }

  /// Takes every report there is.
  public func takeControlFrames(_ body: (ControlFrame) -> Void) {
    for host in hosts { host.takeControlFrames(body) }
  }

  /// Has frames sent over links to neighbours, in order, by the first worker; false if it has too
  /// many to send already.
  ///
  /// Links are looked up in the snapshot that is published when the worker comes to them; orders
  /// for links that are not there are left out.
  @discardableResult
  public func order(_ controlRequests: [ControlFrameRequest]) -> Bool {
    hosts[0].order(controlRequests)
  }

  // MARK: Keys

  /// Keeps a key; nil if there are too many.
  public func addKey(_ key: FrameKey) -> UInt16? { keys.add(key) }

  /// Forgets a key that no snapshot in use names any more.
  public func removeKey(_ place: UInt16) { keys.remove(place) }

  /// What was done with a key.
  public func counts(ofKey place: UInt16) -> KeyCounts { keys.counts(of: place) }

  // MARK: End

  /// Closes every port that is still open, newest first, and ends the workers, once.
  ///
  /// - Parameter keepsPrograms: leaves stations' ports with their programs, which drop everything
  ///   until a successor serves them.
  /// - Returns: what could not be done; all the rest was.
  @discardableResult
  public func stop(keepsPrograms: Bool = false) -> [EngineFailure] {
    let wasStopped = isStopped.withLock { isStopped in
      defer { isStopped = true }
      return isStopped
    }
    guard !wasStopped else { return [] }
    let open = ports.withLock { $0.keys.sorted { $0.number > $1.number } }
    var errors: [EngineFailure] = []
    for port in open { errors += closePort(port, keepsProgram: keepsPrograms) }
    for host in hosts { host.stop() }
    // Only now, as a worker signals the events of others.
    for host in hosts { close(host.event) }
    close(learnEventFD)
    return errors
  }

  /// Workers use what an engine holds: they end with it, also where a start fails half-way.
  deinit { stop() }

  // MARK: Workers

  /// What is known of every worker that pauses long enough for a look.
  public func workers() -> [WorkerStatus] {
    (0..<workerCount).compactMap { worker in
      guard let counters = counters(of: worker) else { return nil }
      return WorkerStatus(
        core: options.cores[worker], counters: counters, frameCount: options.frameCount,
        isSpinning: options.idle == .spin, isSleeping: snapshot.isOffline(worker: worker),
        ticks: ticks)
    }
  }

  /// The clock that `WorkerCounter.busyTicks` is counted with, now.
  public var ticks: UInt64 { cintrinsics_ticks() }

  /// One worker's counters, as of between two batches; nil if it never pauses long enough to look.
  public func counters(of worker: Int) -> [UInt64]? { hosts[worker].ends.counters.values() }
}

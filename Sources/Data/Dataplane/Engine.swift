// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CLinux
public import Forwarding
internal import Glibc
public import Sealing
internal import Synchronization
internal import Telemetry
internal import XDP

/// The data plane's management interface. Owns the workers, ports and counters.
///
/// Calls block until the workers acknowledge, which takes microseconds if they are awake, and never
/// interrupt other ports' traffic. Calls may come from any thread but must be serialised.
public final class Engine: Sendable {
  public struct Options: Sendable {
    /// One worker on each of these cores. With `scaling`, only the first worker runs from the
    /// start, and the others from the opening of a port whose queues cannot move.
    public var cores: [Int]
    /// Nil if the number of workers is fixed.
    public var scaling: Scaling?
    /// Whether workers and queues change as often as they can, regardless of the load. For tests.
    public var isChurning: Bool = false
    /// The cores to which workers may move, and on which further workers may start, best first.
    /// Unless this is empty, the engine also keeps the process's other threads off workers' cores.
    public var usableCores: [Int] = []
    public var idle: IdleMode
    /// Whether a control group limits the processor time, which polling would then use up.
    public var hasCPUQuota: Bool = false
    /// The number of 4 KiB chunks per worker.
    public var frameCount: Int
    /// Whether to enable multi-buffer frames (longer than a chunk) if the kernel supports them.
    public var isMultiBuffer = true
    /// The XDP attach mode of the underlay.
    public var underlayMode = XDPMode.automatic
    /// The XDP attach mode of access ports.
    public var stationMode = XDPMode.automatic
    /// Whether an AF_PACKET underlay sends encrypted streams from a `TransmitRing`.
    public var usesTransmitRing: Bool = false
    /// Used when the first DPDK port is opened.
    public var dpdk = DPDKOptions()

    public var isElastic: Bool { scaling != nil }

    public init(cores: [Int], idle: IdleMode, frameCount: Int) {
      self.cores = cores
      self.idle = idle
      self.frameCount = frameCount
    }
  }

  /// Lets the number of workers follow the load.
  public struct Scaling: Sendable {
    /// The most workers, and no fewer than `Options.cores`.
    public var ceiling: Int

    public init(ceiling: Int) { self.ceiling = ceiling }
  }

  public static var workerCountMax: Int { SnapshotMemory.workerCountMax }

  public let options: Options
  let snapshot: SnapshotMemory
  /// The encryption keys. Snapshot records refer to them by index.
  let keys = FrameKeys()
  let pool: WorkerPool
  var hosts: [WorkerHandle] { pool.hosts }
  /// An eventfd that workers signal after queuing MAC learning events; see `clearLearnEventFD()`.
  public let learnEventFD: CInt
  let ports = Mutex<[PortIndex: any PortDevice]>([:])
  let puntPath: Mutex<PuntPathResources> = Mutex(PuntPathResources())
  let common: WorkerHandle.SharedResources
  /// Held while a worker starts or stops, and by all changes that concern every worker.
  let layout: Lock<Layout> = Lock(Layout())
  let history: Lock<History> = Lock(History())
  private let supervisor: Lock<SupervisorThread?> = Lock(nil)
  private let isStopped = Mutex(false)

  /// Maps memory and starts the workers. A snapshot must already be published.
  public init(options: Options, snapshot: SnapshotMemory) throws(EngineFailure) {
    self.options = options
    self.snapshot = snapshot
    let count = options.scaling?.ceiling ?? options.cores.count
    guard count > 0, count <= Engine.workerCountMax else { throw .workerCount(count) }
    let handOver: HandoffMemory?
    do {
      handOver =
        count > 1 ? try HandoffMemory(workerCount: count, sharesLanes: options.isElastic) : nil
    } catch {
      throw .memory(error)
    }
    let events = try Engine.makeEvents(1 + count)
    learnEventFD = events[0]
    common = WorkerHandle.SharedResources(
      options: options, snapshot: snapshot, learnEventFD: learnEventFD, keys: keys,
      events: Array(events.dropFirst()), handOver: handOver)
    var hosts: [WorkerHandle] = []
    do throws(EngineFailure) {
      for (index, core) in options.cores.prefix(options.isElastic ? 1 : count).enumerated() {
        hosts.append(try WorkerHandle(index: index, core: core, common: common))
        try hosts[index].start()
      }
    } catch {
      for host in hosts { host.stop() }
      for event in events { close(event) }
      throw error
    }
    pool = WorkerPool(hosts, pollerCount: options.cores.count, handOver: handOver)
    guard !options.usableCores.isEmpty else { return }
    let thread = try SupervisorThread(self)
    supervisor.withLock { $0 = thread }
  }

  /// Creates eventfds. On failure none stays open.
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

  /// The maximum frame length including the Ethernet header. Limited to one chunk without
  /// multi-buffer support (before Linux 6.6).
  public var frameLengthMax: Int {
    options.isMultiBuffer && UMEM.isMultiBufferSupported ? Frame.lengthMax : UMEM.frameLengthMax
  }

  /// The longest frame that AF_XDP can receive with any underlay driver. Without multi-buffer
  /// support, this is a page minus headroom and `skb_shared_info`.
  ///
  /// Longer frames arrive through kernel sockets.
  public var underlayFrameLengthMax: Int {
    frameLengthMax > UMEM.frameLengthMax ? frameLengthMax : UMEM.pageFrameLengthMax
  }

  /// The number of workers for queues that cannot move, and so the queue count of interfaces.
  public var workerCount: Int { pool.pollerCount }

  public func clearLearnEventFD() { clinux_event_clear(learnEventFD) }

  /// Drains the MAC learning events of all workers.
  public func takeLearnEvents(_ body: (MACLearnEvent) -> Void) {
    for host in hosts { host.takeLearnEvents(body) }
  }

  /// Drains the heartbeats and MTU probes that the workers received.
  public func takeControlFrames(_ body: (ControlFrame) -> Void) {
    for host in hosts { host.takeControlFrames(body) }
  }

  public func takeGroupEvents(_ body: (GroupEvent) -> Void) {
    for host in hosts { host.takeGroupEvents(body) }
  }

  /// Queues control frames for the first worker to send in order. Returns false if its queue is
  /// full.
  ///
  /// Links are resolved in the snapshot current at send time. Requests for unknown links are
  /// skipped.
  @discardableResult
  public func order(_ controlRequests: [ControlFrameRequest]) -> Bool {
    hosts[0].order(controlRequests)
  }

  // MARK: Keys

  /// Installs a key and returns its index, or nil if the key table is full.
  public func addKey(_ key: FrameKey) -> UInt16? { keys.add(key) }

  /// Removes a key. No snapshot in use may still refer to it.
  public func removeKey(_ place: UInt16) { keys.remove(place) }

  /// Gives a key up for another daemon; see `FrameKeys.release`.
  public func releaseKey(_ key: FrameKey, at place: UInt16) -> FrameKey? {
    keys.release(key, at: place)
  }

  /// Returns the usage counters of a key.
  public func counts(ofKey place: UInt16) -> KeyUsageCounters { keys.counts(of: place) }

  // MARK: Shutdown

  /// Closes all ports in descending index order and stops the workers. Idempotent.
  ///
  /// - Parameter keepsPrograms: leaves the programs of access ports attached. They drop all frames
  ///   until the next daemon takes over.
  /// - Returns: the failures. Shutdown continues past them.
  @discardableResult
  public func stop(keepsPrograms: Bool = false) -> [EngineFailure] {
    let wasStopped = isStopped.withLock { isStopped in
      defer { isStopped = true }
      return isStopped
    }
    guard !wasStopped else { return [] }
    supervisor.withLock { $0.take() }?.stop()
    let open = ports.withLock { $0.keys.sorted { $0.number > $1.number } }
    var errors: [EngineFailure] = []
    for port in open { errors += closePort(port, keepsProgram: keepsPrograms) }
    for host in hosts { host.stop() }
    // Close these last, because workers signal each other's eventfds.
    for event in common.events { close(event) }
    close(learnEventFD)
    return errors
  }

  /// Workers use the engine's memory, so they must stop with it, even if daemon startup fails.
  deinit { stop() }

  // MARK: Workers

  /// Returns the status of each worker that has ever run.
  public func workers() -> [WorkerStatus] {
    let active: [WorkerStatus] = hosts.map(status)
    let stopped: [Int: WorkerStatus] = history.withLock { $0.stopped }
    return active + (active.count...).prefix { stopped[$0] != nil }.compactMap { stopped[$0] }
  }

  /// The iterations of each running worker. One that sleeps still makes an iteration each second.
  public var iterationCounts: [KernelThread: UInt64] {
    hosts.filter(\.thread.isRunning).reduce(into: [:]) {
      $0[$1.thread.kernelThread] = $1.channels.counters.value(at: WorkerCounter.breaths.rawValue)
    }
  }

  func status(of host: WorkerHandle) -> WorkerStatus {
    let block: CounterBlock = host.channels.counters
    defer { withExtendedLifetime(host) {} }
    return WorkerStatus(
      core: host.core, counters: block.values() ?? Self.countersWithinBatch(block),
      frameCount: options.frameCount, isSpinning: options.idle == .spin,
      isSleeping: snapshot.isOffline(worker: host.index), ticks: ticks)
  }

  /// Reads the counters of a worker that is busy or preempted, with its batch counted as held.
  /// Reading backwards, a frame's outcome is read before its arrival.
  static func countersWithinBatch(_ block: CounterBlock) -> [UInt64] {
    var values: [UInt64] = (0..<block.count).reversed().map(block.value(at:)).reversed()
    values[WorkerCounter.takenOver.rawValue] = block.value(at: WorkerCounter.takenOver.rawValue)
    let account = FrameAccounting(values: values)
    values[WorkerCounter.held.rawValue] += account.sources - min(account.ends, account.sources)
    return values
  }

  /// The current value of the clock used for `WorkerCounter.busyTicks`.
  public var ticks: UInt64 { cintrinsics_ticks() }

  /// Returns a consistent copy of a worker's counters, or nil if every attempt raced with an
  /// update.
  public func counters(of worker: Int) -> [UInt64]? { hosts[worker].channels.counters.values() }
}

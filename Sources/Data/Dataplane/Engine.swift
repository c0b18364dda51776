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
    /// One worker on each of these cores.
    public var cores: [Int]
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
    /// Whether workers other than the first start only under load.
    public var isElastic: Bool = false
    /// Used when the first DPDK port is opened.
    public var dpdk = DPDKOptions()

    public init(cores: [Int], idle: IdleMode, frameCount: Int) {
      self.cores = cores
      self.idle = idle
      self.frameCount = frameCount
    }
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
  private let isStopped = Mutex(false)

  /// Maps memory and starts the workers. A snapshot must already be published.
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

  public var workerCount: Int { hosts.count }

  public func clearLearnEventFD() { clinux_event_clear(learnEventFD) }

  /// Drains the MAC learning events of all workers.
  public func takeLearnEvents(_ body: (MACLearnEvent) -> Void) {
    for host in hosts { host.takeLearnEvents(body) }
  }

  /// Drains the heartbeats and MTU probes that the workers received.
  public func takeControlFrames(_ body: (ControlFrame) -> Void) {
    for host in hosts { host.takeControlFrames(body) }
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
    let open = ports.withLock { $0.keys.sorted { $0.number > $1.number } }
    var errors: [EngineFailure] = []
    for port in open { errors += closePort(port, keepsProgram: keepsPrograms) }
    for host in hosts { host.stop() }
    // Close these last, because workers signal each other's eventfds.
    for host in hosts { close(host.event) }
    close(learnEventFD)
    return errors
  }

  /// Workers use the engine's memory, so they must stop with it, even if daemon startup fails.
  deinit { stop() }

  // MARK: Workers

  /// Returns each worker's status. The counters of a worker that was preempted during an update
  /// may lack part of one batch.
  public func workers() -> [WorkerStatus] {
    (0..<workerCount).map { worker in
      let block: CounterBlock = hosts[worker].channels.counters
      return WorkerStatus(
        core: options.cores[worker],
        counters: block.values() ?? (0..<block.count).map(block.value(at:)),
        frameCount: options.frameCount,
        isSpinning: options.idle == .spin, isSleeping: snapshot.isOffline(worker: worker),
        ticks: ticks)
    }
  }

  /// The current value of the clock used for `WorkerCounter.busyTicks`.
  public var ticks: UInt64 { cintrinsics_ticks() }

  /// Returns a consistent copy of a worker's counters, or nil if every attempt raced with an
  /// update.
  public func counters(of worker: Int) -> [UInt64]? { hosts[worker].channels.counters.values() }
}

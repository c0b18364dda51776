// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Workloads

/// Weft's data plane with one worker, forwarding between a testbed's two ports.
struct WeftSwitch: SwitchUnderTest {
  let bench: ForwardingTestbed
  let host: InProcessWeftHost
  /// Whether the worker busy-polls, and so must run only while measured.
  private let isSpinning: Bool
  private let isPacking: Bool
  /// Decrypts packets for verification. Nil without encryption.
  private let reader: EncryptedPacketVerifier?

  /// Starts the worker, unless it spins, in which case `wake` does. `encryption` is
  /// the overlay of an encrypted peer, or nil for unencrypted VXLAN.
  init(
    bench: ForwardingTestbed, core: Int, idle: IdleMode = .adaptive, encryption: Overlay? = nil
  ) throws {
    self.bench = bench
    reader = try encryption.map { try EncryptedPacketVerifier(.ofBench, by: $0) }
    var transport: WeftTransport =
      try encryption.map { try .encrypted(by: $0, isFirst: true) } ?? WeftTransport()
    transport.lanes = LanePlan(workerCount: 1, remoteWorkerCount: 1, arePortsOpen: false)
    (isSpinning, isPacking) = (idle == .spin, encryption == .sleeve)
    let (near, far) =
      bench.flows.way == .decap
      ? (TrafficProfile.destinations, [TrafficProfile.source])
      : ([TrafficProfile.source], TrafficProfile.destinations)
    host = try InProcessWeftHost(
      InProcessWeftHost.Options(
        netns: bench.host, near: bench.nearPort, far: bench.farPort,
        tunnel: bench.flows.way == .bridge ? nil : .ofBench, nearStations: near,
        farStations: far, core: core, idle: idle, transport: transport))
    if !isSpinning { try host.start() }
  }

  func wake() throws {
    guard isSpinning else { return }
    try host.start()
    try bench.warmUp()
  }

  func prove() throws { try bench.prove(reading: reader) }

  func rest() {
    if isSpinning { host.stop() }
  }

  /// Frames dropped by the kernel before our socket, and by the worker.
  func dropped() throws -> UInt64 { try host.dropped() }

  func sample(_ load: OfferedLoad) throws -> Sample {
    let losses = try FrameLosses(of: host)
    let before = try host.work()
    var after = before
    var sample = try bench.run(
      load, dropped: dropped, merged: { try FrameAccounting(values: host.counters()).merged },
      atEnd: { after = try host.work() })
    sample.idleShare = after.idleShare(since: before)
    sample.busySeconds = after.busySeconds(since: before)
    // The frames that were merged into a dropped datagram would count as delivered.
    if isPacking, try FrameLosses(of: host).byWorkers > losses.byWorkers {
      throw ScenarioError(.failed, "\(bench.name): the worker has dropped sleeve datagrams")
    }
    sample.drops = sample.drops.map { drops in
      ((try? FrameLosses(of: host))?.since(losses)).map { "\(drops) (\($0.text))" } ?? drops
    }
    return sample
  }

  func close() {
    host.stop()
    bench.close()
  }
}

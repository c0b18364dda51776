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
  /// Decrypts packets for verification. Nil without encryption.
  private let reader: ESPPacketVerifier?

  /// Starts the worker, unless it spins, in which case `wake` does. `isEncrypted` selects ESP.
  init(
    bench: ForwardingTestbed, core: Int, idle: IdleMode = .adaptive, isEncrypted: Bool = false
  ) throws {
    self.bench = bench
    reader = isEncrypted ? try ESPPacketVerifier(.ofBench) : nil
    isSpinning = idle == .spin
    let (near, far) =
      bench.flows.way == .decap
      ? (TrafficProfile.destinations, [TrafficProfile.source])
      : ([TrafficProfile.source], TrafficProfile.destinations)
    host = try InProcessWeftHost(
      InProcessWeftHost.Options(
        netns: bench.host, near: bench.nearPort, far: bench.farPort,
        tunnel: bench.flows.way == .bridge ? nil : .ofBench, nearStations: near,
        farStations: far, core: core, idle: idle,
        transport: isEncrypted ? .esp(isFirst: true) : WeftTransport()))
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
    var sample = try bench.run(load, dropped: dropped) { after = try host.work() }
    sample.idleShare = after.idleShare(since: before)
    sample.busySeconds = after.busySeconds(since: before)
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

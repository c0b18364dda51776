// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import HostNetwork
internal import Logging
internal import Mesh

/// The netlink monitors for the host, containers and IPsec policies.
struct HostNetlinkMonitors: ~Copyable {
  private var host: NetworkMonitor
  private var containers: ContainerNetlinkMonitor
  /// Nil on a kernel without IPsec.
  private var ipsec: IPsecMonitor?

  /// Subscribes in the calling thread's network namespace.
  init() throws(HostNetworkError) {
    self.init(host: try NetworkMonitor(), containers: try ContainerNetlinkMonitor())
  }

  // Separate from the throwing initialiser, as in `SnapshotWriter`.
  private init(host: consuming NetworkMonitor, containers: consuming ContainerNetlinkMonitor) {
    self.host = host
    self.containers = containers
    ipsec = try? IPsecMonitor()
  }

  var hostDescriptor: Int32 { host.descriptor }

  var containerDescriptor: Int32 { containers.descriptor }

  var ipsecDescriptor: Int32? {
    switch ipsec {
    case .some(let monitor): return monitor.descriptor
    case .none: return nil
    }
  }

  mutating func drainIPsec() { ipsec?.drain() }

  /// Returns the pending host events, or `.overflow` on error to force a resync.
  mutating func hostEvents(_ logger: Logger) -> [NetworkEvent] {
    do {
      return try host.drain()
    } catch {
      logger.error("network monitor", metadata: ["problem": "\(error)"])
      return [.overflow]
    }
  }

  /// Returns the pending container events, or `.overflow` on error to force a resync.
  mutating func containerEvents(_ logger: Logger) -> Set<ContainerNetlinkEvent> {
    do {
      return try containers.drain()
    } catch {
      logger.error("container monitor", metadata: ["problem": "\(error)"])
      return [.overflow]
    }
  }
}

/// A one-shot timer that can be rescheduled until it expires.
final class DeadlineTimer {
  private let source: any DispatchSourceTimer
  /// Nil while the timer is not armed.
  private var deadline: MeshInstant?

  init(on queue: DispatchQueue, _ body: @escaping @Sendable () -> Void) {
    source = DispatchSource.makeTimerSource(queue: queue)
    source.setEventHandler { [weak self] in
      self?.deadline = nil
      body()
    }
    source.activate()
  }

  /// Arms the timer, or disarms it if `deadline` is nil.
  func set(_ deadline: MeshInstant?, now: MeshInstant) {
    guard let deadline else {
      if self.deadline != nil { source.schedule(deadline: .distantFuture) }
      self.deadline = nil
      return
    }
    // Rescheduling an expired timer cancels its queued event, which would starve it on a busy
    // queue.
    if let waiting = self.deadline, waiting == deadline || waiting <= now { return }
    self.deadline = deadline
    // A little slack lets a peer's heartbeats, which are milliseconds apart, share a wakeup.
    let time: Duration = max(.zero, now.duration(to: deadline))
    let wait: Double = (time + min(time / 100, .milliseconds(10))) / .nanoseconds(1)
    source.schedule(
      deadline: .now() + .nanoseconds(Int(wait)), leeway: .milliseconds(1))
  }

  func cancel() { source.cancel() }
}

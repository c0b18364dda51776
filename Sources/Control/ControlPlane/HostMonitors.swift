// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import HostControl
internal import HostNetwork
internal import Logging
internal import Mesh

/// The kernel's news of the host and of containers.
struct HostMonitors: ~Copyable {
  private var host: NetworkMonitor
  private var containers: ContainerMonitor
  /// Nil on a kernel without IPsec.
  private var ipsec: IPsecMonitor?

  /// Begins to listen in the calling thread's network namespace.
  init() throws(HostNetworkError) {
    self.init(host: try NetworkMonitor(), containers: try ContainerMonitor())
  }

  // Apart from what throws, as that of `SnapshotWriter`.
  private init(host: consuming NetworkMonitor, containers: consuming ContainerMonitor) {
    self.host = host
    self.containers = containers
    ipsec = try? IPsecMonitor()
  }

  /// Readable when there are events of the host.
  var hostDescriptor: Int32 { host.descriptor }

  /// Readable when there are events of containers.
  var containerDescriptor: Int32 { containers.descriptor }

  /// Readable when policies of IPsec have changed.
  var ipsecDescriptor: Int32? {
    switch ipsec {
    case .some(let monitor): return monitor.descriptor
    case .none: return nil
    }
  }

  /// Takes that news.
  mutating func drainIPsec() { ipsec?.drain() }

  /// What happened to the host since the last call; if that is not known, anything may have.
  mutating func hostEvents(_ logger: Logger) -> [NetworkEvent] {
    do {
      return try host.drain()
    } catch {
      logger.error("network monitor", metadata: ["problem": "\(error)"])
      return [.overflow]
    }
  }

  /// What happened to containers since the last call.
  mutating func containerEvents(_ logger: Logger) -> Set<ContainerEvent> {
    do {
      return try containers.drain()
    } catch {
      logger.error("container monitor", metadata: ["problem": "\(error)"])
      return [.overflow]
    }
  }
}

/// Fires once at a moment that can be changed as long as it has not come.
final class DeadlineTimer {
  private let source: any DispatchSourceTimer
  /// Nil once it has fired.
  private var deadline: MeshInstant?

  /// A timer that is set to nothing; `body` runs on `queue`.
  init(on queue: DispatchQueue, _ body: @escaping @Sendable () -> Void) {
    source = DispatchSource.makeTimerSource(queue: queue)
    source.setEventHandler { [weak self] in
      self?.deadline = nil
      body()
    }
    source.activate()
  }

  /// Sets it to a moment; nil: to none.
  func set(_ deadline: MeshInstant?, now: MeshInstant) {
    guard let deadline else {
      if self.deadline != nil { source.schedule(deadline: .distantFuture) }
      self.deadline = nil
      return
    }
    // One that is due waits for the queue. To set it again takes that back, on a busy one for ever.
    if let waiting = self.deadline, waiting == deadline || waiting <= now { return }
    self.deadline = deadline
    let wait = max(.zero, now.duration(to: deadline)) / .nanoseconds(1)
    source.schedule(
      deadline: .now() + .nanoseconds(Int(wait)), leeway: .milliseconds(1))
  }

  func cancel() { source.cancel() }
}

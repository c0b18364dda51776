// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import Telemetry

// Keeps frames in order while a new daemon's workers replace the old daemon's.
extension Engine {
  /// Makes the workers leave punted frames in their queues, or read those queues again. Returns
  /// false if a worker does not respond; that worker executes the command when it runs again.
  public func setPuntPathPaused(_ isPaused: Bool) -> Bool {
    let command = WorkerCommand(isPaused ? .pausePuntPath : .startPuntPath)
    return layout.withLock { _ in hosts.filter { (try? $0.command(command)) == nil }.isEmpty }
  }

  /// Waits until the workers have forwarded the frames in their queues, for at most about 100 ms.
  /// Returns whether they have.
  public func drain() -> Bool {
    // A worker asks for its readable sockets in every eighth iteration.
    let idleCountMin: UInt64 = 9
    let hosts: [WorkerHandle] = hosts
    func values(_ counter: WorkerCounter) -> [UInt64] {
      hosts.map { $0.channels.counters.value(at: counter.rawValue) }
    }
    var (received, idle): ([UInt64], [UInt64]) = (values(.received), values(.idleBreaths))
    for _ in 0..<500 {
      for host in hosts { signal(host.event) }
      usleep(150)
      if values(.received) != received {
        (received, idle) = (values(.received), values(.idleBreaths))
      } else if zip(values(.idleBreaths), idle).allSatisfy({ $0 &- $1 >= idleCountMin }) {
        return true
      }
    }
    return false
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Mesh
internal import Synchronization
internal import Telemetry

/// Listens for ICMP path MTU errors about overlay datagrams.
///
/// The kernel reports these to the sending socket, but AF_XDP traffic has none. The watcher runs
/// its own thread in the creating thread's network namespace. The owner must call `stop()`.
package final class PathMTUWatcher: Sendable {
  package struct Counts: Sendable, Equatable {
    /// ICMP errors passed to the callback.
    package var reported = 0
    /// ICMP errors dropped by the rate limit.
    package var withheld = 0
    /// ICMP messages that were invalid or not about our datagrams.
    package var refused = 0

    package init() {}
  }

  private let inbox: ICMPProcessor
  private let thread: Mutex<ReceivingThread?>

  /// Starts watching datagrams from or to `ports`. Include remote ports, as some source ports are
  /// arbitrary.
  ///
  /// `report` runs on the watcher's thread and must not block. Throws without `CAP_NET_RAW`.
  /// `now` is a clock in nanoseconds.
  package init(
    ports: Set<UInt16>,
    now: @escaping @Sendable () -> UInt64 = { DispatchTime.now().uptimeNanoseconds },
    report: @escaping @Sendable (PacketTooBigReport) -> Void
  ) throws(TransportError) {
    let inbox = ICMPProcessor(ports: ports)
    let socket = try ICMPSocket()
    let thread = try ReceivingThread(name: "weft-path-mtu") { event in
      while socket.wait(until: event) {
        for _ in 0..<Self.batch {
          guard let packet = socket.receive(limit: Self.lengthMax) else { break }
          if let complaint = inbox.take(packet, now: now()) { report(complaint) }
        }
      }
    }
    self.inbox = inbox
    self.thread = Mutex(thread)
  }

  /// Replaces the watched UDP ports.
  package func setPorts(_ ports: Set<UInt16>) { inbox.setPorts(ports) }

  package var counts: Counts { inbox.counts }

  /// Stops and joins the thread. Must not be called from `report`.
  package func stop() {
    let last = thread.withLock { thread in
      let last = thread.take()
      return last
    }
    _ = consume last
  }

  /// The number of packets read between checks for shutdown.
  private static let batch = 64
  /// The read buffer size, above any legitimate ICMP error. Truncated ones are rejected.
  private static let lengthMax = 2048
}

/// Validates ICMP packets and extracts path MTU errors, subject to a rate limit.
private final class ICMPProcessor: Sendable {
  private struct State {
    var ports: Set<UInt16>
    var reportRateLimit = TokenBucket(countMax: 100, pause: .milliseconds(10))
    /// Statistics of the ICMP errors received.
    var counts = PathMTUWatcher.Counts()
  }

  private let state: Mutex<State>

  init(ports: Set<UInt16>) { state = Mutex(State(ports: ports)) }

  var counts: PathMTUWatcher.Counts { state.withLock(\.counts) }

  func setPorts(_ ports: Set<UInt16>) { state.withLock { $0.ports = ports } }

  func take(_ packet: [UInt8], now: UInt64) -> PacketTooBigReport? {
    state.withLock { state -> PacketTooBigReport? in
      guard let complaint = PacketTooBigReport(packet: packet, ports: state.ports) else {
        state.counts.refused += 1
        return nil
      }
      guard state.reportRateLimit.take(now: MeshInstant(nanoseconds: now)) else {
        state.counts.withheld += 1
        return nil
      }
      state.counts.reported += 1
      return complaint
    }
  }
}

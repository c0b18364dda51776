// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork

/// Covers a restricted container from its network driver's `Join` until its own table exists.
///
/// Docker before 28 creates the namespace after the last driver call, and may start the process
/// before weftd notices. The container's bridge port is one of those that had no carrier at `Join`.
struct StartingPortGuard {
  /// Bounds the effect of a start that hangs on other new containers.
  private static let secondsMax: Int = 60

  /// For each starting container: the bridge ports in use at its `Join`, and the time since.
  private var waiting: [PortIndex: (running: Set<String>, seconds: Int)] = [:]
  /// The bridge ports that the installed nftables table does not block; nil without a table.
  private var installed: Set<String>?
  /// Whether a table left by a crashed daemon may have to be replaced.
  private var isInherited: Bool = true
  /// Attempts left to replace such a table, one per second. Bounded: a kernel may lack nftables.
  private var retriesLeft: Int = 60

  mutating func tick() {
    for port in waiting.keys { waiting[port]?.seconds += 1 }
    if retriesLeft > 0 { (isInherited, retriesLeft) = (true, retriesLeft - 1) }
  }

  /// Only a failed removal is retried. `HostEndEnforcer` reports a lack of nftables.
  mutating func update(_ ports: [PortIndex], _ connect: () -> (any HostEndNetfilter)?) {
    guard isInherited || installed != nil || !ports.isEmpty || !waiting.isEmpty else { return }
    defer { isInherited = false }
    waiting = waiting.filter { ports.contains($0.key) }
    guard let netfilter = connect() else { return }
    for port in ports where waiting[port] == nil {
      waiting[port] = (try? netfilter.runningBridgePorts()).map { ($0, 0) }
    }
    let sets: [Set<String>] = waiting.values.filter { $0.seconds < Self.secondsMax }.map(\.running)
    let wanted: Set<String>? = sets.first.map { sets.reduce($0) { $0.intersection($1) } }
    guard isInherited || wanted != installed else { return }
    do {
      try netfilter.blockBridgePorts(except: wanted)
      (installed, retriesLeft) = (wanted, 0)
    } catch {
      for port in waiting.keys { waiting[port]?.seconds = Self.secondsMax }
    }
  }
}

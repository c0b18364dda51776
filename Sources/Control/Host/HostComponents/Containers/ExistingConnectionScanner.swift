// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging

/// Reads a container's established connections when it gets its first policy filter.
///
/// They were not tracked until then, and a mid-stream packet does not identify the initiator.
struct ExistingConnectionScanner {
  /// Whether scanning is enabled. It is off for the first second: the inherited conntrack table
  /// covers existing containers, and scanning hundreds would delay startup.
  var isAsking: Bool = false
  /// Whether the first filtered containers may come from Weave Net. Its bridge has undone the DNAT
  /// of kube-proxy in their replies, which Weft must do from now on.
  var adoptsPods: Bool = false
  private var filteredPorts: Set<PortIndex> = []

  /// Takes the current set of filtered ports and scans those that are new.
  mutating func track(
    _ ports: Set<PortIndex>, _ attachments: AttachmentTable,
    _ dependencies: Dependencies,
    _ outbox: inout EventOutbox
  ) {
    defer { filteredPorts = ports }
    guard isAsking || adoptsPods, !ports.isSubset(of: filteredPorts) else { return }
    let redirections: [ConnectionKey: SocketAddress] = isAsking ? [:] : redirections(dependencies)
    for port in ports.subtracting(filteredPorts).sorted(by: { $0.number < $1.number }) {
      // A container that has yet to receive its interface has no connections on it.
      guard let attachment = attachments[port], !attachment.interface.record.isAwaited else {
        continue
      }
      do {
        var found = try dependencies.host.runningConnections(of: attachment.interface)
        let subnets: [IPv4Prefix] = attachment.interface.record.addresses
        for index in found.indices {
          // Replies from other subnets still pass the host.
          guard let target: SocketAddress = redirections[found[index].key],
            subnets.contains(where: { $0.contains(target.address) })
          else { continue }
          found[index].replica = target
        }
        if !found.isEmpty { outbox.send(.tables(.running(port, found))) }
      } catch {
        let problem: String = "\(error); the next sender is treated as the initiator"
        dependencies.logger.warning(
          "cannot read container's connections",
          metadata: attachment.metadata.merging(["problem": "\(problem)"]) { $1 })
      }
    }
  }

  private func redirections(_ dependencies: Dependencies) -> [ConnectionKey: SocketAddress] {
    do { return try dependencies.host.redirections() } catch {
      dependencies.logger.warning(
        "connections to Services may be reset", metadata: ["problem": "\(error)"])
      return [:]
    }
  }
}

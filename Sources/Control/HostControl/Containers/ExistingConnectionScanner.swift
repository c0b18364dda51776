// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import Forwarding
internal import HostNetwork
internal import Logging

/// Finds the connections that run in a container when it gets its first rules.
///
/// Nothing was tracked until then, and a frame in the middle of a connection does not tell who
/// opened it.
struct ExistingConnectionScanner {
  /// False in the first second: a predecessor's table has the connections of its containers, and
  /// asking hundreds of them would hold up the start.
  var isAsking: Bool = false
  private var filtered: Set<PortIndex> = []

  /// These ports have rules from now on.
  mutating func track(
    _ ports: Set<PortIndex>, _ attachments: [PortIndex: ContainerAttachment],
    _ dependencies: Dependencies,
    _ outbox: inout EventOutbox
  ) {
    defer { filtered = ports }
    guard isAsking else { return }
    for port in ports.subtracting(filtered).sorted(by: { $0.number < $1.number }) {
      guard let attachment = attachments[port] else { continue }
      do {
        let found = try dependencies.host.runningConnections(of: attachment.interface)
        if !found.isEmpty { outbox.send(.tables(.running(port, found))) }
      } catch {
        let problem: String = "\(error); the next sender is treated as the initiator"
        dependencies.logger.warning(
          "cannot read container's connections",
          metadata: attachment.metadata.merging(["problem": "\(problem)"]) { $1 })
      }
    }
  }
}

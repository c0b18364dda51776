// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostComponents
internal import HostNetwork
internal import Inet

/// Filters the containers into which Docker has yet to move Weft's first interface.
///
/// Docker 28 creates the namespace before it joins a network, and starts the process afterwards.
struct StartingContainers {
  private struct Container {
    let reference: NamespaceReference
    var address: IPv4Address?
    var installed = ContainerFirewall()
  }

  private let host: any HostNetworking
  private var containers: [PortIndex: Container] = [:]
  /// The ports whose namespace Docker has yet to create.
  private(set) var awaitedPorts: [PortIndex] = []

  init(_ host: any HostNetworking) { self.host = host }

  var hasNamespaces: Bool { !containers.isEmpty }

  func contains(_ namespace: NamespaceReference) -> Bool {
    containers.values.contains { $0.reference == namespace }
  }

  /// Whether an awaited namespace has appeared since the last `update`.
  func hasNewNamespace(_ attachments: AttachmentTable) -> Bool {
    awaitedPorts.compactMap { attachments[$0]?.interface.record.namespacePath }
      .contains { (try? host.containerNamespace(at: $0)) != nil }
  }

  /// Returns the namespaces that had a table before the update.
  mutating func update(
    _ attachments: AttachmentTable, beside inventory: NamespaceInventory
  ) -> [NamespaceReference] {
    let previous: [PortIndex: Container] = containers
    let awaited: [ContainerAttachment] = attachments.attachments(with: .awaited)
    (containers, awaitedPorts) = ([:], [])
    for (port, record) in awaited.map({ ($0.port, $0.interface.record) })
    where record.isVeth && record.vlan == nil {
      guard let inode = try? host.containerNamespace(at: record.namespacePath) else {
        awaitedPorts.append(port)
        continue
      }
      guard inventory.id(ofInode: inode) == nil else { continue }
      let reference = NamespaceReference(path: record.namespacePath, inode: inode)
      containers[port] =
        previous[port]?.reference == reference ? previous[port] : .init(reference: reference)
      containers[port]?.address = record.addresses.first?.address
    }
    return previous.values.filter { !$0.installed.isEmpty }.map(\.reference)
  }

  mutating func install(_ compile: (PortIndex, IPv4Address?) -> ContainerFirewall) {
    for (port, container) in containers {
      let firewall: ContainerFirewall = compile(port, container.address)
      guard firewall != container.installed else { continue }
      // A lasting error is reported once the interface has arrived.
      try? host.netfilter(in: container.reference).install(firewall)
      containers[port]?.installed = firewall
    }
  }
}

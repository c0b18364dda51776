// SPDX-License-Identifier: Apache-2.0

import Components
package import Forwarding
package import HostNetwork
package import Inet

/// The attachments of this host, indexed so that a request or netlink event touches only the
/// containers that it concerns.
package struct AttachmentTable {
  /// A property by which attachments are found. Several attachments can share a key.
  package enum Key: Hashable {
    /// An `AttachmentRecord.container`.
    case container(UInt64)
    /// An address on the overlay or on any VLAN.
    case address(IPv4Address)
    case mac(MACAddress)
    case namespacePath(String)
    case hostEndName(String)
    case hostEndIndex(InterfaceIndex)
    /// The runtime has yet to move the interface into its container.
    case awaited
  }

  package private(set) var byPort: [PortIndex: ContainerAttachment] = [:]
  /// The interfaces in each network namespace, by netnsid. An unchanged namespace keeps its
  /// storage, and so compares equal to an earlier copy in constant time.
  package private(set) var byNamespace: [Int32: [PortIndex: ContainerInterface]] = [:]
  private var index: [Key: Set<PortIndex>] = [:]

  package init() {}

  package internal(set) subscript(port: PortIndex) -> ContainerAttachment? {
    get { byPort[port] }
    set {
      let old: ContainerInterface? = byPort[port]?.interface
      byPort[port] = newValue
      guard old != newValue?.interface else { return }
      if let old { removeFromIndex(old, at: port) }
      if let newValue { addToIndex(newValue.interface, at: port) }
    }
  }

  private mutating func addToIndex(_ interface: ContainerInterface, at port: PortIndex) {
    for key in Self.keys(of: interface) { index[key, default: []].insert(port) }
    if let id = interface.peer?.namespace { byNamespace[id, default: [:]][port] = interface }
  }

  private mutating func removeFromIndex(_ interface: ContainerInterface, at port: PortIndex) {
    for key in Self.keys(of: interface) {
      index[key]?.remove(port)
      if index[key]?.isEmpty == true { index[key] = nil }
    }
    guard let id = interface.peer?.namespace else { return }
    byNamespace[id]?[port] = nil
    if byNamespace[id]?.isEmpty == true { byNamespace[id] = nil }
  }

  private static func keys(of interface: ContainerInterface) -> [Key] {
    let record: AttachmentRecord = interface.record
    var keys: [Key] = [
      .container(record.container), .mac(record.mac), .namespacePath(record.namespacePath),
      .hostEndName(interface.hostEnd),
      .hostEndIndex(interface.hostEndIndex),
    ]
    if record.isAwaited { keys.append(.awaited) }
    return keys + record.addresses.map { .address($0.address) }
  }

  // MARK: Lookups

  /// Returns the ports in ascending order.
  package func ports(with key: Key) -> [PortIndex] {
    index[key]?.sorted { $0.number < $1.number } ?? []
  }

  package func attachments(with key: Key) -> [ContainerAttachment] {
    ports(with: key).compactMap { byPort[$0] }
  }

  var freePort: PortIndex? {
    PortIndex.containers.lazy.map { PortIndex($0) }.first { byPort.index(forKey: $0) == nil }
  }

  /// Returns the container that has an address on the overlay.
  package func holder(of address: IPv4Address) -> ContainerAttachment? {
    attachments(with: .address(address)).first { $0.vlan == nil }
  }

  /// Returns the ports affected by a host netlink event.
  func ports(concernedBy event: NetworkEvent) -> [PortIndex] {
    switch event {
    case .linkRemoved(let index, _): ports(with: .hostEndIndex(index))
    case .linkChanged(let link): ports(with: .hostEndIndex(link.index))
    case .overflow: Array(byPort.keys)
    case .addressChanged, .neighbourChanged, .routeChanged, .ruleChanged, .filterChanged,
      .ipv6Changed:
      []
    }
  }

  func ports(concernedBy event: ContainerNetlinkEvent) -> [PortIndex] {
    switch event {
    case .changed(let index, let namespace):
      ports(with: .awaited)
        + byNamespace[namespace, default: [:]].filter { $1.peer?.index == index }.keys
    case .overflow: Array(byPort.keys)
    case .rerouted: []
    }
  }

  /// Returns the ports whose routes may have changed. A link that goes down loses its routes
  /// without a route notification.
  func ports(reroutedBy event: ContainerNetlinkEvent) -> [PortIndex] {
    guard case .rerouted(let namespace) = event else { return ports(concernedBy: event) }
    return Array(byNamespace[namespace, default: [:]].keys)
  }
}

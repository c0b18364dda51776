// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import HostAPI
internal import IPAMAPI
internal import Inet

/// The local containers that can have DNS names, with their IDs and addresses.
struct NamedContainers {
  private struct NamedContainer {
    let container: String
    var addresses: [IPv4Address]
  }

  /// Keyed by host interface name.
  private var present: [String: NamedContainer] = [:]
  /// The keys of `present`, by the label of the container's ID.
  private var interfacesByLabel: [String: Set<String>] = [:]

  /// Returns the ID for a container's records: its namespace path, plus the interface name if that
  /// is not the default. The ID survives an interface rename.
  ///
  /// Peers reject long or non-printable IDs, so those fall back to the stable host interface name.
  func identifier(of report: AttachmentReport) -> String {
    if let known = present[report.hostInterface]?.container { return known }
    let holder = AddressOwnerReport.attachment(netns: report.netns, interface: report.interface)
    let isPlain = holder.utf8.allSatisfy { 0x20..<0x7F ~= $0 }
    return isPlain && holder.utf8.count <= GossipedDNSRecord.containerLengthMax
      ? holder : "/\(report.hostInterface)"
  }

  func hasAddress(_ address: IPv4Address) -> Bool {
    present.values.contains { $0.addresses.contains(address) }
  }

  func isPresent(_ container: String) -> Bool {
    all(labelled: ContainerNamespace.label(container)).contains { $0.container == container }
  }

  private func all(labelled label: String) -> [NamedContainer] {
    interfacesByLabel[label]?.compactMap { present[$0] } ?? []
  }

  /// Resolves a user-supplied ID or network namespace name to a container ID.
  func container(called text: String) -> String {
    guard !isPresent(text) else { return text }
    func first(labelled label: String) -> String? { all(labelled: label).map(\.container).min() }
    let label = ContainerNamespace.label(text)
    // A container with only a memif port can be named without the interface.
    return first(labelled: label)
      ?? first(labelled: "\(label) \(MemifName.defaultInterface)") ?? text
  }

  func addresses(of container: String) -> [IPv4Address] {
    all(labelled: ContainerNamespace.label(container)).filter { $0.container == container }
      .flatMap(\.addresses).sorted { $0.bits < $1.bits }
  }

  /// Records a container's current addresses and returns those that it has lost.
  mutating func record(
    _ container: String, _ addresses: [IPv4Address], behind interface: String
  ) -> [IPv4Address] {
    let before: NamedContainer? = present[interface]
    _ = recordEnd(behind: interface)
    present[interface] = NamedContainer(container: container, addresses: addresses)
    interfacesByLabel[ContainerNamespace.label(container), default: []].insert(interface)
    return (before?.addresses ?? []).filter { !addresses.contains($0) }
  }

  /// Removes a container and returns its ID, if it was known.
  mutating func recordEnd(behind interface: String) -> String? {
    guard let container = present.removeValue(forKey: interface)?.container else { return nil }
    let label: String = ContainerNamespace.label(container)
    interfacesByLabel[label]?.remove(interface)
    if interfacesByLabel[label]?.isEmpty == true { interfacesByLabel[label] = nil }
    return container
  }
}

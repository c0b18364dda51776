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
    present.values.contains { $0.container == container }
  }

  /// Resolves a user-supplied ID or network namespace name to a container ID.
  func container(called text: String) -> String {
    let containers = present.values.map(\.container).sorted()
    func first(labelled label: String) -> String? {
      containers.first { ContainerNamespace.label($0) == label }
    }
    let label = ContainerNamespace.label(text)
    // A container with only a memif port can be named without the interface.
    return containers.first { $0 == text } ?? first(labelled: label)
      ?? first(labelled: "\(label) \(MemifName.defaultInterface)") ?? text
  }

  func addresses(of container: String) -> [IPv4Address] {
    present.values.filter { $0.container == container }.flatMap(\.addresses)
      .sorted { $0.bits < $1.bits }
  }

  /// Records a container's current addresses and returns those that it has lost.
  mutating func record(
    _ container: String, _ addresses: [IPv4Address], behind interface: String
  ) -> [IPv4Address] {
    let before = present.updateValue(
      NamedContainer(container: container, addresses: addresses), forKey: interface)
    return (before?.addresses ?? []).filter { !addresses.contains($0) }
  }

  /// Removes a container and returns its ID, if it was known.
  mutating func recordEnd(behind interface: String) -> String? {
    present.removeValue(forKey: interface)?.container
  }
}

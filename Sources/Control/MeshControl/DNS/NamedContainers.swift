// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import Reports

/// Which containers are there that can have names, and by what identifiers.
struct NamedContainers {
  private struct NamedContainer {
    let container: String
    var addresses: [IPv4Address]
  }

  /// By host interface.
  private var present: [String: NamedContainer] = [:]

  /// By what a container's names are kept: where its namespace is, with the interface's name unless
  /// that is the usual one; it stays so if its interface is renamed.
  ///
  /// Peers take no text that is long or not plain; then it is the name of the host interface, which
  /// stays the same as well.
  func identifier(of report: AttachmentReport) -> String {
    if let known = present[report.hostInterface]?.container { return known }
    let holder = AddressLeases.holder(netns: report.netns, interface: report.interface)
    let isPlain = holder.utf8.allSatisfy { 0x20..<0x7F ~= $0 }
    return isPlain && holder.utf8.count <= NameEntry.containerLengthMax
      ? holder : "/\(report.hostInterface)"
  }

  /// Whether an identifier is that of an attachment, whose names go with it.
  static func isAttachment(_ container: String) -> Bool { container.hasPrefix("/") }

  /// Whether somebody is there with an address.
  func hasAddress(_ address: IPv4Address) -> Bool {
    present.values.contains { $0.addresses.contains(address) }
  }

  /// Whether a container of this identifier is there.
  func isPresent(_ container: String) -> Bool {
    present.values.contains { $0.container == container }
  }

  /// The identifier of what somebody typed: an identifier, or the name of a network namespace.
  func container(called text: String) -> String {
    let containers = present.values.map(\.container).sorted()
    func first(labelled label: String) -> String? {
      containers.first { ContainerNamespace.label($0) == label }
    }
    let label = ContainerNamespace.label(text)
    // One that has only a memif port is meant without that port's name, too.
    return containers.first { $0 == text } ?? first(labelled: label)
      ?? first(labelled: "\(label) \(MemifName.defaultInterface)") ?? text
  }

  /// The addresses of a container, in their order.
  func addresses(of container: String) -> [IPv4Address] {
    present.values.filter { $0.container == container }.flatMap(\.addresses)
      .sorted { $0.bits < $1.bits }
  }

  /// Somebody is there behind a host interface, or has other addresses; returns which it had and
  /// has no more.
  mutating func record(
    _ container: String, _ addresses: [IPv4Address], behind interface: String
  ) -> [IPv4Address] {
    let before = present.updateValue(
      NamedContainer(container: container, addresses: addresses), forKey: interface)
    return (before?.addresses ?? []).filter { !addresses.contains($0) }
  }

  /// A container has gone; returns its identifier, nil if it had none.
  mutating func recordEnd(behind interface: String) -> String? {
    present.removeValue(forKey: interface)?.container
  }
}

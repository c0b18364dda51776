// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet
package import Policy

/// A container interface as replicated between hosts. The field names are persisted.
///
/// An immutable class, because each cluster view copies and compares the records of all containers.
package final class ContainerRecord: Codable, Equatable, Sendable {
  package let mac: MACAddress
  package let addresses: [IPv4Address]
  /// DNS names, lowercased and without the domain.
  package let names: [String]
  /// The labels that policies select by; nil until they are known.
  package let labels: [String: String]?
  /// The Kubernetes pod, as `namespace/name`.
  package let pod: String?
  /// The prefix lengths of `addresses`. Nil if the host runs an older version.
  package let lengths: [UInt8]?
  /// What Docker or podman reports about the container; nil if neither has reported it.
  package let declaration: ContainerDeclaration?
  /// Why the client of a memif or DPDK port takes no frames. Unknown to Weft before 0.8.0.
  package let outage: PortOutage?

  init(
    mac: MACAddress, addresses: [IPv4Address], names: [String], labels: [String: String]?,
    pod: String? = nil, lengths: [UInt8]? = nil, declaration: ContainerDeclaration? = nil,
    outage: PortOutage? = nil
  ) {
    self.mac = mac
    self.addresses = addresses
    self.names = names
    self.labels = labels
    self.pod = pod
    self.lengths = lengths
    self.declaration = declaration
    self.outage = outage
  }

  /// The addresses with their prefix lengths; empty if the lengths are unknown.
  package var prefixes: [IPv4Prefix] {
    zip(addresses, lengths ?? []).map { IPv4Prefix($0, clamping: $1) }
  }

  package static func == (left: ContainerRecord, right: ContainerRecord) -> Bool {
    if left === right { return true }
    return left.mac == right.mac && left.addresses == right.addresses && left.names == right.names
      && left.labels == right.labels && left.pod == right.pod && left.lengths == right.lengths
      && left.declaration == right.declaration && left.outage == right.outage
  }
}

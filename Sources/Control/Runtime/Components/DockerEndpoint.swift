// SPDX-License-Identifier: Apache-2.0

package import HostAPI
internal import HostNetwork

/// A Docker network endpoint and the names of its veth pair.
///
/// The names derive from the endpoint ID, so the interfaces can be found after a restart.
package struct DockerEndpoint: Hashable, Sendable {
  /// The first eight hex digits of the endpoint ID.
  private let number: UInt32
  /// Whether the address was allocated by a swarm manager, possibly on another host.
  private let isSwarms: Bool
  /// Whether the user has named the interface, so that the name does not identify the endpoint.
  package var hasCustomName: Bool = false

  /// The name prefixes of the container-side veth before and after Docker moves it.
  private typealias Prefixes = (before: String, after: String)
  private static let usual: Prefixes = ("weftc", AttachSpecification.defaultInterfaceName)
  private static let swarms: Prefixes = ("wefts", "ethws")

  /// Parses an endpoint ID. Returns nil unless it starts with eight hex digits.
  package init?(_ identifier: String, isSwarms: Bool = false) {
    self.isSwarms = isSwarms
    let digits = identifier.prefix(8)
    guard digits.utf8.count == 8, let number = UInt32(digits, radix: 16) else { return nil }
    self.number = number
  }

  /// The name of the host-side veth.
  package var hostEnd: String { RecoveredAttachments.hostEndName(number) }

  /// The name of the container-side veth until Docker renames it.
  package var containerEnd: String { prefixes.before + hostEnd.suffix(8) }

  /// The interface name prefix inside the container. Docker appends a number.
  package var interfacePrefix: String { prefixes.after }

  private var prefixes: Prefixes { isSwarms ? Self.swarms : Self.usual }

  /// Whether the namespace path and interface name follow the naming of a Docker endpoint.
  package static func isBehind(namespace: String, interface: String) -> Bool {
    let parts = namespace.split(separator: "/").suffix(2)
    return parts.first == "netns"
      && DockerName.isIdentifier(parts.last ?? "", length: DockerName.shortLength)
      && (fits(interface, usual) || fits(interface, swarms))
  }

  package static func isBehind(_ report: AttachmentReport) -> Bool {
    report.isNamedByDocker || isBehind(namespace: report.netns, interface: report.interface)
  }

  /// Whether a swarm manager allocated the attachment's address, which must then not be claimed.
  package static func isSwarms(_ report: AttachmentReport) -> Bool {
    isBehind(report) && fits(report.interface, swarms)
  }

  private static func fits(_ interface: String, _ prefixes: Prefixes) -> Bool {
    interface.hasPrefix(prefixes.before)
      || interface.hasPrefix(prefixes.after)
        && Int(interface.dropFirst(prefixes.after.count)) != nil
  }
}

extension AttachmentReport {
  /// Whether this is a Docker container. Its addresses are released by the client that allocated
  /// them.
  package var isDockerEndpoint: Bool {
    DockerEndpoint.isBehind(self) || DockerName.container(linkedBy: netns) != nil
  }
}

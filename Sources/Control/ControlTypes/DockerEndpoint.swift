// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
package import Reports

/// What Docker calls a container's connection with a network, and the interfaces that belong to it.
///
/// Their names follow from the endpoint's identifier, so that it is found again after a restart.
package struct DockerEndpoint: Hashable, Sendable {
  private let number: UInt32
  /// Whether a swarm's manager holds its address, on whichever host that is.
  private let isSwarms: Bool

  /// What the container's end is called before Docker moves it and after, less the numbers.
  private typealias Prefixes = (before: String, after: String)
  private static let usual: Prefixes = ("weftc", AttachSpecification.defaultInterfaceName)
  private static let swarms: Prefixes = ("wefts", "ethws")

  /// Reads an identifier, which is hexadecimal and long; nil if it is none.
  package init?(_ identifier: String, isSwarms: Bool = false) {
    self.isSwarms = isSwarms
    let digits = identifier.prefix(8)
    guard digits.utf8.count == 8, let number = UInt32(digits, radix: 16) else { return nil }
    self.number = number
  }

  /// The host's end of the pair.
  package var hostEnd: String { AttachmentListing.hostEndName(number) }

  /// The container's end, as it is called until Docker gives it another name.
  package var containerEnd: String { prefixes.before + hostEnd.suffix(8) }

  /// What Docker is to call it then, with a number behind it.
  package var interfacePrefix: String { prefixes.after }

  private var prefixes: Prefixes { isSwarms ? Self.swarms : Self.usual }

  /// Whether Docker has moved an interface into a namespace, or is about to: both have names of
  /// Docker's making then.
  package static func isBehind(namespace: String, interface: String) -> Bool {
    let parts = namespace.split(separator: "/").suffix(2)
    return parts.first == "netns"
      && DockerName.isIdentifier(parts.last ?? "", length: DockerName.shortLength)
      && (fits(interface, usual) || fits(interface, swarms))
  }

  /// The same of an attachment.
  package static func isBehind(_ report: AttachmentReport) -> Bool {
    isBehind(namespace: report.netns, interface: report.interface)
  }

  /// Whether a swarm's manager holds the address of an attachment, so that nobody claims it.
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
  /// Whether it is a container of Docker: then whoever asked for its addresses gives them back.
  package var isDockers: Bool {
    DockerEndpoint.isBehind(self) || DockerName.container(linkedBy: netns) != nil
  }
}

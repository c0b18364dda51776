// SPDX-License-Identifier: Apache-2.0

package import Inet

/// What the text adds to the interfaces and addresses of a report.
package struct DisplayNames {
  /// Container names, by the host end of the veth pair.
  package var byInterface: [String: String] = [:]
  /// Container names, by overlay address.
  package var byAddress: [IPv4Address: String] = [:]
  package var ipv6Prefix: ContainerIPv6Prefix?

  package init() {}

  /// Appends the container's name to text that ends with an interface, as in `weft-1a2b (web)`.
  package func naming(_ text: String) -> String {
    text.split(separator: " ").last.flatMap { byInterface[String($0)] }.map { "\(text) (\($0))" }
      ?? text
  }

  /// Replaces the namespace in text that ends like `weft-1a2b (/run/docker/netns/3c4d)`.
  package func renaming(_ text: String) -> String {
    guard text.hasSuffix(")"), let start = text.firstRange(of: " (") else { return text }
    let head = String(text[..<start.lowerBound])
    return naming(head) == head ? text : naming(head)
  }

  /// Formats an overlay address in each family.
  package func families(of address: IPv4Address) -> String {
    "\(address)" + (ipv6Prefix.map { " \($0.address(of: address))" } ?? "")
  }
}

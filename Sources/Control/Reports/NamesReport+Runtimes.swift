// SPDX-License-Identifier: Apache-2.0

package import Inet

// What the plugins for podman, by CNI and by netavark, make of names.
extension NamesReport {
  /// The first domain that a container searches; in it the resolver answers its short names.
  ///
  /// Without one the host's domains would be searched first. With the overlay's own each short name
  /// would be a full one, which all networks hear.
  package static let searchDomain: String = "dns.podman"

  /// Where a container asks by an interface like `eth1`; nil if the resolver is not served.
  ///
  /// Each of four interfaces has an address of its own: podman takes a network's server out of
  /// resolv.conf at `network disconnect`, also if another network has named the same.
  package func server(behind interface: String) -> IPv4Address? {
    guard let resolver else { return nil }
    let number: UInt32 = UInt32(interface.drop { !$0.isNumber }) ?? 0
    let all: IPv4Prefix = Self.resolverAddresses
    return IPv4Address(bits: all.network.bits | (resolver.bits &+ number) & ~all.mask)
  }

  /// What podman calls a container, as the `names` of an `AttachRequest`.
  ///
  /// What cannot be a name in DNS is left out, so that the container starts all the same, and so is
  /// the beginning of its identifier.
  package func names(among words: [String], ofContainer identifier: String) -> [String] {
    let suffix: String = "." + domain.lowercased().split(separator: ".").joined(separator: ".")
    var seen: Set<String> = [String(identifier.prefix(DockerName.shortLength))]
    let names: [String] = words.map { word in
      word.contains(".") && !word.lowercased().hasSuffix(suffix) ? word + suffix : word
    }.filter { Self.isName($0) && seen.insert($0.lowercased()).inserted }
    return Array(names.prefix(AttachRequest.nameCountMax))
  }

  /// The lengths are those of RFC 1035, section 2.3.4.
  private static func isName(_ text: String) -> Bool {
    text.utf8.count <= 253 && text.utf8.allSatisfy { 0x21...0x7E ~= $0 && $0 != UInt8(ascii: "\\") }
      && text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy {
        1...63 ~= $0.utf8.count
      }
  }
}

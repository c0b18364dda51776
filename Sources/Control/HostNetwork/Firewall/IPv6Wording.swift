// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Reports

/// Says commands of nft(8) for the table `ip weft` in the words of the table `ip6 weft`.
///
/// Both families are to have the same rules, so these are written once. An address becomes the one
/// that it stands for.
struct IPv6Wording {
  private static let words: [Substring: String] = [
    "ip": "ip6", "ipv4_addr": "ipv6_addr", "icmp": "icmpv6", "redirect": "nd-redirect",
    "127.0.0.1": "::1", "127.0.0.0/8": "::1", "224.0.0.0/4": "ff00::/8",
  ]

  private let prefix: ClusterPrefix
  /// What stands for addresses outside of the prefix.
  private let outside: [IPv4Address: IPv6Address]

  /// For commands that name addresses of these rules.
  init(_ prefix: ClusterPrefix, for rules: [FirewallRules]) {
    self.prefix = prefix
    var outside: [IPv4Address: IPv6Address] = [:]
    for one in rules.flatMap(\.entrances) { outside.merge(one.ipv6 ?? [:]) { $1 } }
    self.outside = outside
  }

  /// The address that one stands for.
  func address(of one: IPv4Address) -> IPv6Address { outside[one] ?? prefix.address(of: one) }

  /// The same commands for IPv6.
  func translate(_ commands: String) -> String {
    commands.split(separator: "\n").map { line in
      line.split(separator: " ").map { word in
        let hasSign: Bool = word.last == "," || word.last == ";"
        return translate(word: word.dropLast(hasSign ? 1 : 0)) + word.suffix(hasSign ? 1 : 0)
      }.joined(separator: " ")
    }.joined(separator: "\n")
  }

  private func translate(word: Substring) -> String {
    if let known: String = Self.words[word] { return known }
    let text: String = String(word)
    guard word.first?.isNumber == true else { return text }
    if let one: IPv4Address = IPv4Address(text) { return "\(address(of: one))" }
    if let one = SocketAddress(text) { return "[\(address(of: one.address))]:\(one.port)" }
    return IPv4Prefix(text).map { "\(prefix.prefix(of: $0))" } ?? text
  }
}

extension FirewallRules {
  /// What the table of a family is to do.
  ///
  /// Imports, and ports at one address of the host, are IPv4's alone; so are replicas that are no
  /// containers, and the name server.
  func share(ofIPv6 isIPv6: Bool) -> FirewallRules {
    var rules: FirewallRules = self
    guard isIPv6 else {
      rules.entrances.removeAll { $0.ipv6 != nil }
      return rules
    }
    guard prefix != nil else { return FirewallRules() }
    func isNear(_ address: IPv4Address) -> Bool {
      exposures.contains { $0.prefix.contains(address) }
    }
    (rules.nameServer, rules.bridgesResolver) = (nil, nil)
    rules.redirections.removeAll { $0.isForOverlay || !$0.targets.allSatisfy(isNear) }
    rules.publications.removeAll { $0.binding.hostAddress != nil }
    rules.entrances.removeAll { $0.isOfKubernetes && $0.ipv6 == nil }
    for (place, one) in rules.entrances.enumerated() where one.ipv6 == nil {
      rules.entrances[place].targets = one.targets.filter { isNear($0.key.address) }
    }
    return rules
  }
}

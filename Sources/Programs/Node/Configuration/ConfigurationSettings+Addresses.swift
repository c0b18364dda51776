// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// The keys of `[ipam]` and `[store]`.
extension ConfigurationSettings {
  static let range = ConfigurationSetting<Configuration.AddressRange?>.optionalText(
    ipam(
      "range",
      "The addresses that containers get, the same on all hosts; with \"\" this host gives out "
        + "none. It is divided among hosts, so that each gives out its part without asking."),
    default: "\(Configuration.AddressRange.usual), unless a route of this host leads there",
    accepted: "an IPv4 network of at least 4 addresses like \"10.32.0.0/12\", or \"\""
  ) { text in
    if text.isEmpty { return .good(.nothing) }
    return subnet(text).map { .network($0) }
  }

  static let defaultSubnet = ConfigurationSetting<IPv4Prefix?>.optionalText(
    ipam(
      "default_subnet",
      "The subnet of containers that ask for none; others see them only from within it."),
    default: "the whole range", accepted: "an IPv4 network within the range like \"10.32.0.0/16\"",
    parse: subnet)

  static let ipv6Prefix = ConfigurationSetting<Configuration.IPv6Choice?>.optionalText(
    ipam(
      "ipv6_prefix",
      "Gives each container an address of IPv6, too: the first 96 bits of this, and then its "
        + "address of IPv4. The same on all hosts; \"auto\" is a unique local one that follows "
        + "from the range."),
    default: "no IPv6", accepted: "\"auto\", or a network of 96 bits or fewer like \"fd00:1::/64\""
  ) { text in
    if text == "auto" { return .good(.automatic) }
    return ClusterPrefix(text).map { .good(.prefix($0)) } ?? .bad("is not such a network")
  }

  static let hostCount = ConfigurationSetting<Int?>.optionalNumber(
    ipam(
      "host_count",
      "How many hosts there will be at first: more than half of them have to agree on how the "
        + "range is divided, once. It does not matter later."),
    in: 1...4096, default: "one more than there are in `mesh.peers`", unit: "hosts")

  static let ringSeed = ConfigurationSetting<[PeerName]>.distinctTexts(
    ipam(
      "seed",
      "The names of hosts among which the range is divided from the beginning, so that nobody has "
        + "to agree; the same list on all hosts."),
    accepted: "a list of peers' names like [\"02:00:00:00:00:0a\"]"
  ) { text in
    guard let name = PeerName(text), name != .unknown else { return .bad("is not a peer's name") }
    return .good(name)
  }

  static let isObserver = ConfigurationSetting<Bool>.flag(
    ipam(
      "observer",
      "Whether this host leaves it to others to divide the range at first, as one that joins later "
        + "may do."),
    default: false)

  static let takeoverHours = ConfigurationSetting<Int?>.optionalNumber(
    ipam(
      "takeover_hours",
      "After how long the addresses of a host that is gone are taken over by the others, if those "
        + "are more than half; a host that is cut off for so long gives out no new ones.", .reload),
    in: 1...8760, default: "never; `weft rmpeer` does it", unit: "hours")

  static let storePath = ConfigurationSetting<String?>.optionalText(
    .init(
      table: "store", name: "path", takesEffect: .restart,
      meaning: "The file in which this daemon keeps what must survive a crash: who has which "
        + "address. It needs a disk that lasts, and each daemon needs a file of its own."),
    default: "/var/lib/weft/weft.db; with another `api.socket` below /run the same path below "
      + "/var/lib, else beside the socket, ending in .db",
    accepted: "the absolute path of a file", parse: filePath)

  private static func subnet(_ text: String) -> ConfigurationReading<IPv4Prefix> {
    guard let prefix = IPv4Prefix(text) else {
      return .bad("is not an IPv4 network with its prefix length")
    }
    if let problem = AddressArgument.problem(ofSubnet: prefix) { return .bad(problem) }
    let isUsable = prefix.length >= 8 && prefix.network.isUnicast && prefix.broadcast.isUnicast
    return isUsable ? .good(prefix) : .bad("is not a network that hosts have addresses of")
  }

  private static func ipam(
    _ name: String, _ meaning: String, _ takesEffect: ConfigurationKey.Effect = .restart
  ) -> ConfigurationKeyName {
    ConfigurationKeyName(table: "ipam", name: name, takesEffect: takesEffect, meaning: meaning)
  }
}

// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Inet

/// The keys of `[isolation]`.
extension ConfigurationSettings {
  static let isolationScope: ConfigurationSetting<IsolationOptions.Scope> = .choice(
    isolation(
      "attachments",
      "Which are isolated: those with an address from Weft, Docker or CNI (allocated), also those "
        + "with addresses that were typed (all), or none (off); one can ask to be exempt."),
    default: .allocated, of: IsolationOptions.Scope.allCases.map { ($0.rawValue, $0) })

  static let isolatedSubnets: ConfigurationSetting<[IPv4Prefix]> = .distinctTexts(
    isolation(
      "subnets",
      "Where containers of other hosts have addresses outside of ipam.range; senders elsewhere "
        + "count as machines behind a router, and reach everybody."),
    atMost: 64, accepted: "a list of IPv4 networks like [\"10.0.0.0/8\"]", parse: listedNetwork)

  static let ipv6Prefixes: ConfigurationSetting<[IPv6Subnet]> = .distinctTexts(
    isolation("ipv6_prefixes", "Addresses of IPv6 that they may use beside their link-local one."),
    atMost: 64, accepted: "a list of prefixes of up to 64 bits like [\"fd00:1::/64\"]"
  ) { text in IPv6Subnet(text).map { .good($0) } ?? .bad("is not such a prefix") }

  static let otherEtherTypes: ConfigurationSetting<IsolationOptions.Treatment> = .choice(
    isolation("other_ether_types", "What becomes of their frames that are not IPv4, ARP or IPv6."),
    default: .pass, of: IsolationOptions.Treatment.allCases.map { ($0.rawValue, $0) })

  static let etherTypes: ConfigurationSetting<[UInt16]> = .distinctTexts(
    isolation("ether_types", "Those that pass although others are dropped."),
    atMost: 64, accepted: "a list of EtherTypes from 0x0600 on like [\"0x8100\"]"
  ) { text in
    guard text.hasPrefix("0x"), let type = UInt16(text.dropFirst(2), radix: 16), type >= 0x600
    else {
      return .bad("is not an EtherType")
    }
    return .good(type)
  }

  private static func isolation(_ name: String, _ meaning: String) -> ConfigurationKeyName {
    ConfigurationKeyName(table: "isolation", name: name, takesEffect: .reload, meaning: meaning)
  }
}

extension ConfigurationReader {
  /// What `[isolation]` says.
  mutating func isolation(of section: Section) -> IsolationOptions {
    var options = IsolationOptions()
    options.scope = value(ConfigurationSettings.isolationScope, in: section) ?? .allocated
    options.subnets = value(ConfigurationSettings.isolatedSubnets, in: section) ?? []
    options.ipv6Prefixes = value(ConfigurationSettings.ipv6Prefixes, in: section) ?? []
    options.otherEtherTypes = value(ConfigurationSettings.otherEtherTypes, in: section) ?? .pass
    options.etherTypes = value(ConfigurationSettings.etherTypes, in: section) ?? []
    return options
  }
}

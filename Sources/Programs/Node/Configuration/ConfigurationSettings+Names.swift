// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import DNS
import Inet

/// The keys of `[dns]`.
extension ConfigurationSettings {
  static let domain = ConfigurationSetting<Configuration.NameDomain?>.optionalText(
    dns(
      "domain",
      "The domain of containers' names, the same on all hosts; with \"\" this host keeps none."),
    default: "weave.local", accepted: "a domain like \"weave.local\", or \"\""
  ) { text in
    if text.isEmpty { return .good(.nothing) }
    let isPlain = text.utf8.allSatisfy {
      48...57 ~= $0 || 97...122 ~= $0 | 0x20 || "-_.".utf8.contains($0)
    }
    guard isPlain, text != ".", text.utf8.count <= 200, let domain = DomainName(text) else {
      return .bad("is not a domain")
    }
    return .good(.domain(domain))
  }

  static let nameAddresses = ConfigurationSetting<[IPv4Address]>.distinctTexts(
    dns(
      "addresses",
      "Where queries are answered beside the address that `weft expose` gives to this host."),
    atMost: 64, accepted: "a list of this host's addresses like [\"127.0.0.1\"], or [\"0.0.0.0\"]"
  ) { text in
    guard let address = IPv4Address(text),
      address.isUnicast || [0, 127].contains(address.bits >> 24)
    else {
      return .bad("is not an address that a host can have")
    }
    return .good(address)
  }

  static let namePort = ConfigurationSetting<UInt16>.number(
    dns("port", "The port of UDP and TCP at which queries are answered; resolvers ask at 53."),
    in: 1...65535, default: 53)

  static let timeToLive = ConfigurationSetting<UInt32>.number(
    dns("ttl_seconds", "How long an answer may be kept."), in: 0...86_400, default: 1)

  static let resolverFile = ConfigurationSetting<String?>.optionalText(
    dns(
      "resolv_conf",
      "The file that names the servers which are asked about all other names. It is read again "
        + "when it changes."),
    default: "/etc/resolv.conf", accepted: "the absolute path of a file", parse: filePath)

  private static func dns(_ name: String, _ meaning: String) -> ConfigurationKeyName {
    ConfigurationKeyName(table: "dns", name: name, takesEffect: .restart, meaning: meaning)
  }
}

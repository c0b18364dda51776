// SPDX-License-Identifier: Apache-2.0

import Inet

/// The keys for what the host itself offers: its packet filter, and ports of TCP.
extension ConfigurationSettings {
  static let hasFirewall: ConfigurationSetting<Bool> = .flag(
    .init(
      table: "firewall", name: "enabled", takesEffect: .restart,
      meaning: "Whether a host that is exposed forwards for containers, with a table of nftables "
        + "that weftd keeps; without it there is no masquerade, and there are no services."),
    default: true)

  static let keepsSource: ConfigurationSetting<Bool> = .flag(
    .init(
      table: "firewall", name: "keep_source", takesEffect: .restart,
      meaning: "Whether policies judge the clients of published ports, node ports and exports, and "
        + "not the host that passes them on. It holds between hosts that both have it; "
        + "`weft launch` sets it on a new host."),
    default: false)

  static let apiAddress: ConfigurationSetting<SocketAddress?> = .optionalText(
    .init(
      table: "api", name: "address", takesEffect: .restart,
      meaning: "Where the whole API is served by TCP as well, for programs that know Weave Net. "
        + "Every user of this host can then do all that `weft` does."),
    default: "none", accepted: "an address of loopback with a port like \"127.0.0.1:6784\""
  ) { text in
    let reading = listeningAddress(text)
    guard let address = reading.value?.address, address.bits >> 24 != 127 else { return reading }
    return .bad("is not on loopback")
  }

  /// Weave's port, on loopback.
  static let usualMetrics: SocketAddress = SocketAddress(IPv4Address(bits: 0x7F00_0001), port: 6782)

  static let metricsAddress: ConfigurationSetting<SocketAddress?> = .optionalText(
    .init(
      table: "metrics", name: "address", takesEffect: .restart,
      meaning: "Where they are served; whoever reaches it sees names and addresses of containers."),
    default: "\"\(usualMetrics)\"",
    accepted: "an address of this host with a port like \"192.0.2.1:6782\", or \"0.0.0.0:6782\"",
    parse: listeningAddress)

  static let usualPage: SocketAddress = SocketAddress(IPv4Address(bits: 0x7F00_0001), port: 6785)

  static let pageAddress: ConfigurationSetting<SocketAddress?> = .optionalText(
    .init(
      table: "ui", name: "address", takesEffect: .restart,
      meaning: "Where it is served, by HTTP in clear; whoever also has its token sees names and "
        + "connections of containers."),
    default: "\"\(usualPage)\"",
    accepted: "an address of this host with a port like \"192.0.2.1:6785\", or \"0.0.0.0:6785\"",
    parse: listeningAddress)

  private static func listeningAddress(_ text: String) -> ConfigurationReading<SocketAddress> {
    guard let place = SocketAddress(text), place.port > 0, place.address.bits >> 24 < 224 else {
      return .bad("is not an address with a port")
    }
    return .good(place)
  }
}

extension ConfigurationReader {
  /// What `[metrics]` says; nil if it is not there.
  mutating func metrics(of section: Section) -> SocketAddress? {
    let address = value(ConfigurationSettings.metricsAddress, in: section) ?? nil
    return section.line == nil ? nil : address ?? ConfigurationSettings.usualMetrics
  }

  /// What `[ui]` says; nil if it is not there.
  mutating func page(of section: Section) -> SocketAddress? {
    let address: SocketAddress? = value(ConfigurationSettings.pageAddress, in: section) ?? nil
    return section.line == nil ? nil : address ?? ConfigurationSettings.usualPage
  }
}

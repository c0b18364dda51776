// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import HostNetwork
import Inet
import Reports

/// The keys of `[underlay]` for the mode `memif`.
extension ConfigurationSettings {
  /// What the tap is called if the file names no interface.
  static let tapName: String = "memif0"
  /// The tap's MTU if the file gives none, in bytes.
  static let tapMTU: Int = 1500

  static let underlayMemif: ConfigurationSetting<String?> = .optionalText(
    underlay(
      "memif", "The socket at which the underlay's client connects; the mode memif needs it."),
    default: "none", accepted: MemifName.acceptedPath
  ) { name in MemifName.problem(of: name, hasNamespace: false).map { .bad($0) } ?? .good(name) }

  static let underlayAddress: ConfigurationSetting<IPv4Prefix?> = .optionalText(
    underlay("address", "This host's address on the tap; the mode memif needs it."),
    default: "none", accepted: "an IPv4 address with its prefix length like \"192.0.2.1/24\""
  ) { text in
    guard let prefix = IPv4Prefix(text) else { return .bad("is not an address with a length") }
    let isHost: Bool = (try? AddressList.sorted([.address(prefix)])) != nil
    return isHost ? .good(prefix) : .bad("is not the address of a host")
  }

  static let underlayMAC: ConfigurationSetting<MACAddress?> = station(
    underlay("mac", "The tap's MAC address, with the mode memif."),
    default: "02:00 and the four bytes of the address")

  static let underlayMTU: ConfigurationSetting<Int?> = .optionalNumber(
    underlay("mtu", "The tap's MTU, with the mode memif."), in: 576...65521,
    default: "\(tapMTU) with that mode", unit: "bytes")

  /// The hardware address of one interface.
  static func station(
    _ name: ConfigurationKeyName, default fallback: String
  ) -> ConfigurationSetting<MACAddress?> {
    .optionalText(
      name, default: fallback, accepted: "a unicast MAC address like \"02:00:00:00:00:0a\""
    ) { text in
      guard let mac = MACAddress(text) else { return .bad("is not a MAC address") }
      return mac.isStation ? .good(mac) : .bad("is not the address of one interface")
    }
  }

  private static func underlay(_ name: String, _ meaning: String) -> ConfigurationKeyName {
    ConfigurationKeyName(table: "underlay", name: name, takesEffect: .restart, meaning: meaning)
  }
}

extension ConfigurationReader {
  /// Adds what `[underlay]` says about memif; its keys and its mode need each other.
  mutating func readMemif(of section: Section, into underlay: inout Configuration.Underlay) {
    typealias Settings = ConfigurationSettings
    underlay.memif = value(Settings.underlayMemif, in: section) ?? nil
    underlay.address = value(Settings.underlayAddress, in: section) ?? nil
    underlay.mac = value(Settings.underlayMAC, in: section) ?? nil
    underlay.mtu = value(Settings.underlayMTU, in: section) ?? nil
    guard underlay.mode == .memif else {
      let given: [(key: ConfigurationKey, isGiven: Bool)] = [
        (Settings.underlayMemif.key, underlay.memif != nil),
        (Settings.underlayAddress.key, underlay.address != nil),
        (Settings.underlayMAC.key, underlay.mac != nil),
        (Settings.underlayMTU.key, underlay.mtu != nil),
      ]
      for (key, isGiven) in given where isGiven {
        issues.add(
          line: section.members[key.name]?.line, key: key.dottedName,
          "is only for an underlay in shared memory", accepted: "mode = \"memif\", or no such key")
      }
      return
    }
    for key in [Settings.underlayMemif.key, Settings.underlayAddress.key]
    where section.members[key.name] == nil {
      issues.add(
        line: section.members[Settings.underlayMode.key.name]?.line, key: key.dottedName,
        "is missing, and the mode \"memif\" needs it", accepted: key.accepted)
    }
    let name: String = underlay.interface ?? Settings.tapName
    underlay.interface = name
    if name.utf8.count > 15 {
      issues.add(
        line: origin.interfaceLine, key: Settings.interface.key.dottedName,
        "\(Quoted.text(name)) is too long for a tap", accepted: "a name of 1 to 15 bytes")
    }
  }
}

extension Configuration.Underlay {
  /// What the control plane needs for the mode `memif`; nil with another one.
  var memifOptions: MemifUnderlay? {
    guard let memif, let address else { return nil }
    return MemifUnderlay(
      socket: memif, address: address, mac: mac, mtu: mtu ?? ConfigurationSettings.tapMTU)
  }

  /// The queues of its interface, if that may be read by AF_XDP and is there.
  func queueCount(on machine: Machine) -> Int? {
    mode == .socket || mode == .memif ? nil : interface.flatMap(machine.queueCount)
  }
}

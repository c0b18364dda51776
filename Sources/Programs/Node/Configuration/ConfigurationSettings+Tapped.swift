// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import HostNetwork
import Inet
import Reports

/// The keys of `[underlay]` for the modes in which a tap stands for it, `memif` and `dpdk`.
extension ConfigurationSettings {
  /// The tap's MTU if the file gives none, in bytes.
  static let tapMTU: Int = 1500

  static let underlayMemif: ConfigurationSetting<String?> = .optionalText(
    underlay(
      "memif", "The socket at which the underlay's client connects; the mode memif needs it."),
    default: "none", accepted: MemifName.acceptedPath
  ) { name in MemifName.problem(of: name, hasNamespace: false).map { .bad($0) } ?? .good(name) }

  static let underlayDPDK: ConfigurationSetting<DPDKDevice?> = device(
    underlay("dpdk", "The NIC or virtual device, which is Weft's alone; the mode dpdk needs it."))

  static let underlayAddress: ConfigurationSetting<UnderlayPrefix?> = .optionalText(
    underlay("address", "This host's address on the tap; the modes memif and dpdk need it."),
    default: "none",
    accepted: "an address with its prefix length like \"192.0.2.1/24\" or \"2001:db8::1/64\""
  ) { text in
    guard let prefix = UnderlayPrefix(text) else { return .bad("is not an address with a length") }
    let isHost: Bool =
      prefix.ipv4.map { (try? AddressList.sorted([.address($0)])) != nil }
      ?? prefix.address.isUnicast
    return isHost ? .good(prefix) : .bad("is not the address of a host")
  }

  static let underlayMAC: ConfigurationSetting<MACAddress?> = station(
    underlay("mac", "The tap's MAC address, with the modes memif and dpdk."),
    default: "that of a NIC, else 02:00 and the four bytes of the address")

  static let underlayMTU: ConfigurationSetting<Int?> = .optionalNumber(
    underlay("mtu", "The tap's MTU, with the modes memif and dpdk."), in: 576...65521,
    default: "\(tapMTU) with those modes", unit: "bytes")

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
  /// Adds what `[underlay]` says about a tap and its port; those keys and modes need each other.
  mutating func readTapped(of section: Section, into underlay: inout Configuration.Underlay) {
    typealias Settings = ConfigurationSettings
    underlay.memif = value(Settings.underlayMemif, in: section) ?? nil
    underlay.dpdk = value(Settings.underlayDPDK, in: section) ?? nil
    underlay.address = value(Settings.underlayAddress, in: section) ?? nil
    underlay.mac = value(Settings.underlayMAC, in: section) ?? nil
    underlay.mtu = value(Settings.underlayMTU, in: section) ?? nil
    let keys: [(key: ConfigurationKey, modes: [UnderlayMode], isNeeded: Bool, isGiven: Bool)] = [
      (Settings.underlayMemif.key, [.memif], true, underlay.memif != nil),
      (Settings.underlayDPDK.key, [.dpdk], true, underlay.dpdk != nil),
      (Settings.underlayAddress.key, [.memif, .dpdk], true, underlay.address != nil),
      (Settings.underlayMAC.key, [.memif, .dpdk], false, underlay.mac != nil),
      (Settings.underlayMTU.key, [.memif, .dpdk], false, underlay.mtu != nil),
    ]
    let mode: UnderlayMode = underlay.mode
    for (key, modes, isNeeded, isGiven) in keys {
      if isGiven, !modes.contains(mode) {
        let names: String = modes.map { "\"\($0.rawValue)\"" }.joined(separator: " or ")
        issues.add(
          line: section.members[key.name]?.line, key: key.dottedName,
          "is not for the mode \"\(mode.rawValue)\"", accepted: "mode = \(names), or no such key")
      } else if isNeeded, modes.contains(mode), section.members[key.name] == nil {
        issues.add(
          line: section.members[Settings.underlayMode.key.name]?.line, key: key.dottedName,
          "is missing, and the mode \"\(mode.rawValue)\" needs it", accepted: key.accepted)
      }
    }
    guard mode.isTapped else { return }
    let name: String = underlay.interface ?? "\(mode.rawValue)0"
    underlay.interface = name
    if name.utf8.count > 15 {
      issues.add(
        line: origin.interfaceLine, key: Settings.interface.key.dottedName,
        "\(Quoted.text(name)) is too long for a tap", accepted: "a name of 1 to 15 bytes")
    }
  }
}

extension Configuration.Underlay {
  /// What the control plane needs for the modes with a tap; nil with another one.
  var tapped: TappedUnderlay? {
    let port: TappedUnderlay.Port? = dpdk.map { .dpdk($0) } ?? memif.map { .memif($0) }
    guard let port, let address else { return nil }
    return TappedUnderlay(
      port, address: address, mac: mac, mtu: mtu ?? ConfigurationSettings.tapMTU)
  }

  /// The queues of its interface, if that may be read by AF_XDP and is there.
  func queueCount(on machine: Machine) -> Int? {
    mode == .socket || mode.isTapped ? nil : interface.flatMap(machine.queueCount)
  }
}

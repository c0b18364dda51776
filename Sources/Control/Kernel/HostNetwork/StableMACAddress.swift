// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import Inet
internal import Posix

/// Derives a MAC address that is stable across restarts and unique to this host.
///
/// It hashes the NICs' addresses, the hostname and the machine ID. Cloned machines share the last
/// two but not their NICs, and if a hypervisor reuses one NIC's address, the other inputs differ. A
/// random address from the kernel would not do: systemd replaces it with one derived from only the
/// machine ID and the interface name, which is the same on all clones.
package enum StableMACAddress {
  /// Returns the address for the interface `name`, or nil if the host has no usable NIC.
  static func find(among links: [Link], for name: String) -> MACAddress? {
    let cards = cards(among: links, without: name)
    guard !cards.isEmpty else { return nil }
    return draw(from: cards, names: [SystemInfo.hostName, machineID, name])
  }

  /// Hashes NIC addresses, in any order, and names into a locally administered address.
  package static func draw(from cards: [MACAddress], names: [String]) -> MACAddress {
    // FNV-1a suffices: deliberate collisions are not a concern.
    var hash: UInt64 = 0xCBF2_9CE4_8422_2325
    func add(_ byte: UInt8) { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01B3 }
    for card in cards.sorted(by: { $0.bits < $1.bits }) {
      for shift in stride(from: 40, through: 0, by: -8) {
        add(UInt8(truncatingIfNeeded: card.bits >> UInt64(shift)))
      }
    }
    for name in names {
      for byte in name.utf8 { add(byte) }
      add(0)
    }
    return .localStation(hash ^ hash >> 32)
  }

  /// Returns the MAC addresses of the physical NICs, which do not change as containers come and go.
  /// Without any, as inside a container, uses the oldest interface.
  package static func cards(among links: [Link], without name: String) -> [MACAddress] {
    let others = links.filter { $0.isEthernet && $0.name != name && $0.mac?.isStation == true }
    let hardware = others.filter { $0.kind == nil }
    let first = others.filter { $0.alias == nil }.min { $0.index.rawValue < $1.index.rawValue }
    return (hardware.isEmpty ? [first].compactMap(\.self) : hardware).compactMap(\.mac)
  }

  /// The contents of machine-id(5), or an empty string.
  private static let machineID: String = Files.text("/etc/machine-id", limit: 64) ?? ""
}

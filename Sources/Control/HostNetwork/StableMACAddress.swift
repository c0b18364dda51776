// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import Inet

/// The hardware address of an interface that a host makes anew at each start: always the same, and
/// no other host's.
///
/// It is drawn from the addresses of the host's NICs together with its name and its
/// machine-id. Machines that were cloned have the latter two in common, and yet other NICs; where
/// NICs of different hosts have one address, as some hypervisors give it to a NIC that leads
/// nowhere, the others or the names differ. The kernel's own choice would be replaced on many
/// hosts: systemd's, for interfaces that have no address of their own, is drawn from machine-id and
/// interface name alone, and so the same on all clones.
package enum StableMACAddress {
  /// The address for an interface called `name`; nil if there is nothing to draw it from.
  static func find(among links: [Link], for name: String) -> MACAddress? {
    let cards = cards(among: links, without: name)
    guard !cards.isEmpty else { return nil }
    return draw(from: cards, names: [SystemInfo.hostName, machineID(), name])
  }

  /// The address that follows from those of NICs, in any order, and from names.
  package static func draw(from cards: [MACAddress], names: [String]) -> MACAddress {
    // FNV-1a. Nobody has to be kept from finding two hosts with one address.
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

  /// The addresses of all hardware, which neither comes nor goes with containers, or, if this host
  /// is one itself, of the interface that it has had the longest.
  package static func cards(among links: [Link], without name: String) -> [MACAddress] {
    let others = links.filter { $0.isEthernet && $0.name != name && $0.mac?.isStation == true }
    let hardware = others.filter { $0.kind == nil }
    let first = others.filter { $0.alias == nil }.min { $0.index.rawValue < $1.index.rawValue }
    return (hardware.isEmpty ? [first].compactMap(\.self) : hardware).compactMap(\.mac)
  }

  /// The machine's identity (machine-id(5)); empty if it has none.
  private static func machineID() -> String {
    let file = "/etc/machine-id"
    let text = try? FileDescriptor.open(file, flags: O_RDONLY).read(limit: 64, subject: file)
    return text ?? ""
  }
}

// SPDX-License-Identifier: Apache-2.0

package import Inet

/// How the interface to the other hosts may be used.
package enum UnderlayMode: String, CaseIterable, Sendable {
  /// By a program on the interface where it can carry one, else through the kernel's sockets.
  case automatic
  /// Through AF_XDP, or weftd does not start.
  case xdp
  /// Through the kernel's sockets; the interface gets no program.
  case socket
  /// Through memory that a client shares with us; the interface is a tap of ours.
  case memif
}

/// An underlay whose frames come and go by memif.
package struct MemifUnderlay: Equatable, Sendable {
  /// The path of the socket at which its client connects.
  package let socket: String
  /// This host's address in the outer network.
  package let address: IPv4Prefix
  /// This host's hardware address there.
  package let mac: MACAddress
  /// The longest outer packet, in bytes.
  package let mtu: Int

  /// Without a hardware address it is `02:00` and the four bytes of `address`, which stays the same
  /// over restarts and is unique where the address is.
  package init(socket: String, address: IPv4Prefix, mac: MACAddress?, mtu: Int) {
    self.socket = socket
    self.address = address
    self.mac = mac ?? MACAddress(bits: 0x0200_0000_0000 | UInt64(address.address.bits))
    self.mtu = mtu
  }
}

// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Reports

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
  /// Through a device of DPDK; the interface is a tap of ours.
  case dpdk

  /// Whether the kernel does not see the underlay, and a tap stands for it.
  package var isTapped: Bool { self == .memif || self == .dpdk }
}

/// An underlay that the kernel does not see, and its tap.
package struct TappedUnderlay: Equatable, Sendable {
  /// What its frames come and go by.
  package enum Port: Equatable, Sendable {
    /// The client that connects at the socket with this path.
    case memif(String)
    case dpdk(DPDKDevice)
  }

  package let port: Port
  /// This host's address in the outer network.
  package let address: UnderlayPrefix
  /// This host's hardware address there; nil: that of a NIC, else `02:00` and the four bytes of
  /// `address`, or of a hash of one of IPv6, which stays the same over restarts and is unique
  /// where the address is.
  package let mac: MACAddress?
  /// The longest outer packet, in bytes.
  package let mtu: Int

  /// Describes an underlay.
  package init(_ port: Port, address: UnderlayPrefix, mac: MACAddress?, mtu: Int) {
    self.port = port
    self.address = address
    self.mac = mac
    self.mtu = mtu
  }

  /// What the tap is made with; a NIC's address is known only when that is open.
  var firstMAC: MACAddress {
    mac ?? MACAddress(bits: 0x0200_0000_0000 | UInt64(address.address.digest))
  }

  /// The path of memif's socket; nil for DPDK.
  var socket: String? { if case .memif(let path) = port { path } else { nil } }

  /// What is wrong while its link is down.
  var linkProblem: String {
    switch port {
    case .memif(let path): "the underlay has no client; connect one to \(path)"
    case .dpdk(let device):
      "the link of the underlay's \(device.name) is down; see to its other end"
    }
  }
}

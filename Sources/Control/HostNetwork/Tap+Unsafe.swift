// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import Inet

/// A tap device: the host's interface to a network that the kernel does not see.
///
/// Frames have no header before them (`IFF_NO_PI`), and the descriptor does not block. The
/// interface goes with the last copy of the descriptor, however the process ends.
///
/// Sound: the kernel gets a `struct ifreq` of its full length, for the length of one call.
package final class Tap: Sendable {
  /// What the interface is like.
  package struct Options: Equatable, Sendable {
    /// Its name, which nothing else may have.
    package let name: String
    /// The host's address on it.
    package let address: UnderlayPrefix
    /// Its hardware address.
    package let mac: MACAddress
    /// Its MTU, in bytes.
    package let mtu: Int

    /// Describes a tap.
    package init(name: String, address: UnderlayPrefix, mac: MACAddress, mtu: Int) {
      self.name = name
      self.address = address
      self.mac = mac
      self.mtu = mtu
    }
  }

  /// `TUNSETIFF` of <linux/if_tun.h>, a macro that Swift cannot import.
  private static let setInterface: UInt = 0x4004_54CA
  /// `IFF_TAP | IFF_NO_PI | IFF_TUN_EXCL`; without the last one somebody's tap would be joined.
  private static let flags: UInt16 = 0x0002 | 0x1000 | 0x8000
  /// Bytes of `struct ifreq`, and where in it the flags follow the name.
  private static let request: (length: Int, flags: Int) = (40, 16)

  private let device: FileDescriptor
  private let index: InterfaceIndex

  /// The descriptor; valid while the object lives.
  package var descriptor: Int32 { device.rawValue }

  /// Makes the interface in the calling thread's network namespace, and sets it up.
  package init(_ options: Options) throws(HostNetworkError) {
    let name: String = options.name
    try checkInterfaceName(name)
    let device: FileDescriptor = try .open("/dev/net/tun", flags: O_RDWR | O_NONBLOCK)
    let number: Int32 = device.rawValue
    var request: [UInt8] = name.utf8 + Array(repeating: 0, count: Self.request.length)
    do throws(HostNetworkError) {
      _ = try systemCall("TUNSETIFF", subject: name) {
        unsafe request.withUnsafeMutableBytes { bytes in
          unsafe bytes.storeBytes(of: Self.flags, toByteOffset: Self.request.flags, as: UInt16.self)
          guard let base = bytes.baseAddress else { return -1 }
          return unsafe ioctl(number, Self.setInterface, base)
        }
      }
    } catch .system(let error) where error.errno == EBUSY {
      throw .interfaceExists(name: name, place: "this network namespace")
    }
    var netlink = try NetlinkSocket()
    let index: InterfaceIndex = try netlink.existingLink(named: name).index
    var changes: LinkChanges = .up
    (changes.mac, changes.mtu) = (options.mac, options.mtu)
    try netlink.change(index, changes)
    try netlink.addUnderlayAddress(options.address, to: index)
    self.device = device
    self.index = index
  }

  /// Gives it another hardware address, in the network namespace that it was made in.
  package func setMAC(_ mac: MACAddress) throws(HostNetworkError) {
    var netlink = try NetlinkSocket()
    var changes = LinkChanges()
    changes.mac = mac
    try netlink.change(index, changes)
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import Inet
internal import Posix

/// A tap device that connects the host stack to a memif or DPDK underlay.
///
/// The descriptor is non-blocking and uses `IFF_NO_PI`. The interface is removed when the last copy
/// of the descriptor is closed, however the process exits.
///
/// Sound: the kernel is passed a full-size `struct ifreq` for the duration of one call.
package final class Tap: Sendable {
  package struct Options: Equatable, Sendable {
    package let name: String
    package let address: UnderlayPrefix
    package let mac: MACAddress
    package let mtu: Int

    package init(name: String, address: UnderlayPrefix, mac: MACAddress, mtu: Int) {
      self.name = name
      self.address = address
      self.mac = mac
      self.mtu = mtu
    }
  }

  /// `TUNSETIFF` of <linux/if_tun.h>, a macro that Swift cannot import.
  private static let setInterface: UInt = 0x4004_54CA
  /// `IFF_TAP | IFF_NO_PI | IFF_TUN_EXCL`. The last prevents attaching to an existing tap.
  private static let flags: UInt16 = 0x0002 | 0x1000 | 0x8000
  /// The size of `struct ifreq` and the offset of its flags.
  private static let request: (length: Int, flags: Int) = (40, 16)

  private let device: FileDescriptor
  private let index: InterfaceIndex

  /// The descriptor; valid while the object lives.
  package var descriptor: Int32 { device.rawValue }

  /// Creates the interface in the calling thread's network namespace and brings it up.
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
    try netlink.change(index, LinkChanges(isUp: true, mtu: options.mtu, mac: options.mac))
    try netlink.addUnderlayAddress(options.address, to: index)
    self.device = device
    self.index = index
  }

  /// Changes the MAC address. Must be called in the tap's network namespace.
  package func setMAC(_ mac: MACAddress) throws(HostNetworkError) {
    var netlink = try NetlinkSocket()
    try netlink.change(index, LinkChanges(mac: mac))
  }
}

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

  /// A tap on its way to another daemon. The holder must close the descriptor.
  package struct Released: Sendable {
    package let descriptor: Int32
    /// The address and MAC address of the `Options` that were applied last.
    package let address: UnderlayPrefix
    package let mac: MACAddress
    /// What to restore if the other daemon fails. Only the daemon that released the tap has it.
    package fileprivate(set) var snapshot: InterfaceSnapshot?

    package init(descriptor: Int32, address: UnderlayPrefix, mac: MACAddress) {
      self.descriptor = descriptor
      self.address = address
      self.mac = mac
    }
  }

  /// `TUNSETIFF` and `TUNGETIFF` of <linux/if_tun.h>, macros that Swift cannot import.
  private static let setInterface: UInt = 0x4004_54CA
  private static let getInterface: UInt = 0x8004_54D2
  /// `IFF_TUN | IFF_TAP | IFF_VNET_HDR`, which determine what a read returns.
  private static let formatFlags: UInt16 = 0x0001 | 0x0002 | 0x4000
  /// `IFF_TAP | IFF_NO_PI | IFF_TUN_EXCL`. The last prevents attaching to an existing tap.
  private static let flags: UInt16 = 0x0002 | 0x1000 | 0x8000
  /// The size of `struct ifreq` and the offset of its flags.
  private static let request: (length: Int, flags: Int) = (40, 16)

  private let device: FileDescriptor
  private let index: InterfaceIndex
  private let options: Options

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
    self.options = options
  }

  /// Takes over another daemon's tap with its routes, and applies what `options` change. Closes the
  /// descriptor and returns nil if it is not the tap that they name.
  package static func adopt(
    _ released: Released, _ options: Options
  ) throws(HostNetworkError) -> Tap? {
    let device = FileDescriptor(owning: released.descriptor)
    guard isTap(device.rawValue, named: options.name) else { return nil }
    var netlink = try NetlinkSocket()
    let link: Link = try netlink.existingLink(named: options.name)
    // Otherwise the tap keeps the address of the NIC, which `setMAC` gave it.
    let mac: MACAddress? = options.mac == released.mac ? nil : options.mac
    try netlink.change(link.index, LinkChanges(isUp: true, mtu: options.mtu, mac: mac))
    if released.address != options.address {
      try netlink.removeUnderlayAddress(released.address, from: link.index)
    }
    do throws(HostNetworkError) {
      try netlink.addUnderlayAddress(options.address, to: link.index)
    } catch .system(let error) where error.errno == EEXIST {}
    return Tap(device, link.index, options)
  }

  private init(_ device: consuming FileDescriptor, _ index: InterfaceIndex, _ options: Options) {
    self.device = device
    self.index = index
    self.options = options
  }

  private static func isTap(_ descriptor: Int32, named name: String) -> Bool {
    var request = [UInt8](repeating: 0, count: Self.request.length)
    let flags: UInt16? = unsafe request.withUnsafeMutableBytes { bytes in
      guard let base = bytes.baseAddress, unsafe ioctl(descriptor, getInterface, base) == 0 else {
        return nil
      }
      return unsafe bytes.loadUnaligned(fromByteOffset: Self.request.flags, as: UInt16.self)
    }
    return flags.map { $0 & formatFlags } == Self.flags & formatFlags
      && request.starts(with: Array(name.utf8) + [0])
      && fcntl(descriptor, F_GETFL) & O_NONBLOCK != 0
  }

  /// Returns a second descriptor, which keeps the interface; nil if no more files can be opened.
  /// Must be called in the tap's network namespace.
  package func release() -> Released? {
    guard let copy = try? FileDescriptor.duplicating(device.rawValue) else { return nil }
    var released = Released(descriptor: copy.leak(), address: options.address, mac: options.mac)
    released.snapshot = try? InterfaceSnapshot(of: options.name)
    return released
  }

  /// Changes the MAC address. Must be called in the tap's network namespace.
  package func setMAC(_ mac: MACAddress) throws(HostNetworkError) {
    var netlink = try NetlinkSocket()
    try netlink.change(index, LinkChanges(mac: mac))
  }
}

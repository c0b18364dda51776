// SPDX-License-Identifier: Apache-2.0

internal import CXDP
internal import Glibc

/// An interface's open `/sys/class/net` directory, which remains valid across renames.
///
/// Proof of safety: the C calls retain no pointers.
public final class InterfaceSysfs: Sendable {
  /// The interface's name when the directory was opened.
  public let interface: String
  private let descriptor: CInt

  /// Opens the directory of an interface in this thread's network namespace.
  public convenience init(interface: String) throws(XDPError) {
    let descriptor: CInt = unsafe cxdp_open_interface_folder(interface)
    guard descriptor >= 0 else {
      throw XDPError(call: "opening /sys/class/net", number: -descriptor, subject: interface)
    }
    self.init(interface: interface, descriptor: descriptor)
  }

  /// Takes ownership of a directory descriptor.
  public init(interface: String, descriptor: CInt) {
    self.interface = interface
    self.descriptor = descriptor
  }

  deinit { close(descriptor) }

  /// Reads a numeric attribute.
  public func number(_ name: String) throws(XDPError) -> UInt64 {
    var value: UInt64 = 0
    let result: CInt = unsafe cxdp_read_number(descriptor, name, &value)
    guard result == 0 else {
      throw XDPError(call: "reading \(name)", number: -result, subject: interface)
    }
    return value
  }

  /// Writes a numeric attribute.
  public func set(_ name: String, to value: UInt64) throws(XDPError) {
    let result: CInt = unsafe cxdp_write_number(descriptor, name, value)
    guard result == 0 else {
      throw XDPError(call: "setting \(name)", number: -result, subject: interface)
    }
  }
}

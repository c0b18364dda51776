// SPDX-License-Identifier: Apache-2.0

public import Inet

/// How an XDP program is to be attached to an interface.
public enum XDPMode: String, CaseIterable, Sendable {
  /// Native where the driver offers it, else generic; test frames decide where there can be some.
  case automatic
  /// In the driver, or not at all.
  case native
  /// In the network stack; slower, works with every driver.
  case generic
}

/// How a port's frames come to us.
public enum PortMode: String, Sendable {
  /// Through a program in the driver.
  case native
  /// Through a program in the kernel's common receive path.
  case generic
  /// Through the kernel's UDP sockets, without a program.
  case sockets
  /// Through a program of tc and packet sockets, as GSO packets where there are some.
  case segments
  /// Through memory that a client shares with us.
  case memif
  /// Through a driver of DPDK.
  case dpdk
}

/// What decides in which mode a port's program runs, unless the configuration does.
public enum PortModeSource: Sendable {
  /// Native, and generic if the driver refuses; nothing is tested.
  case driver
  /// The mode of the program that is there, or as `driver`: nothing may be tested, since others'
  /// frames may be under way.
  case present
  /// Test frames decide, which are told from others by a cookie: a mode that does not carry them is
  /// not used.
  case tested(any TestFrameSending, cookie: UInt64)
}

/// The far end of a station's pair, from which test frames are sent to the end that is a port.
///
/// The engine lets go of it, and of what it holds open, when the port is opened or was refused.
public protocol TestFrameSending: Sendable {
  /// The sending end's own hardware address.
  var source: MACAddress { get }
  /// The hardware address of the port's end.
  var destination: MACAddress { get }
  /// The longest frame the pair takes, in bytes with the Ethernet header.
  var frameLengthMax: Int { get }

  /// Brings both ends up where they are down.
  func begin() throws

  /// Sends frames of `length` bytes each, which lie one after the other in `frames`.
  ///
  /// Gives how many were sent.
  func send(_ frames: [UInt8], length: Int) throws -> Int

  /// Undoes what `begin` did.
  func end()
}

// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The requested XDP attach mode.
public enum XDPMode: String, CaseIterable, Sendable {
  /// Native if supported, otherwise generic. Verified by a self-test where possible.
  case automatic
  /// In the driver. Fails if unsupported.
  case native
  /// In the network stack; slower, works with every driver.
  case generic
}

/// The I/O mechanism that an open port uses.
public enum PortMode: String, Sendable {
  /// AF_XDP with native XDP.
  case native
  /// AF_XDP with generic XDP.
  case generic
  /// Kernel UDP sockets.
  case sockets
  /// A tc program and AF_PACKET sockets, with GSO.
  case segments
  /// Memory shared with a memif client.
  case memif
  case dpdk
}

/// How a port's XDP mode is selected if the configuration leaves it open.
public enum XDPModeSelection: Sendable {
  /// Try native mode and fall back to generic, without a self-test.
  case driver
  /// Keep the attached program's mode, or act like `driver`. No self-test, as traffic may be live.
  case present
  /// Select a working mode with test frames, which `cookie` identifies.
  case tested(any TestFrameSending, cookie: UInt64)
}

/// Sends self-test frames to a port from its veth peer.
///
/// The engine releases the sender once opening the port has succeeded or failed.
public protocol TestFrameSending: Sendable {
  /// The MAC address of the sending end.
  var source: MACAddress { get }
  /// The MAC address of the port's end.
  var destination: MACAddress { get }
  /// The veth pair's maximum frame length, including the Ethernet header.
  var frameLengthMax: Int { get }

  /// Brings both ends of the veth pair up if necessary.
  func begin() throws

  /// Sends concatenated frames of `length` bytes each. Returns the number sent.
  func send(_ frames: [UInt8], length: Int) throws -> Int

  /// Undoes what `begin` did.
  func end()
}

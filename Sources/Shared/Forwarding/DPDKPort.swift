// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A device of DPDK, to be opened as a port.
public struct DPDKPort: Sendable, Equatable {
  /// A PCI address with its domain, or the name of a virtual device such as `net_vhost0`.
  public let name: String
  /// The name with the driver's arguments, as DPDK reads them.
  public let devargs: String
  /// Whether it is a back end of vhost-user.
  public let isVhost: Bool
  /// The socket that such a one listens at; nil if it connects.
  public var listeningPath: String?
  /// The address at which the NIC of an underlay is to receive; nil: its own.
  public var mac: MACAddress?

  /// Describes a device.
  public init(name: String, devargs: String, isVhost: Bool) {
    self.name = name
    self.devargs = devargs
    self.isVhost = isVhost
  }
}

/// How DPDK is started, which happens once, when the first port needs it.
public struct DPDKOptions: Sendable, Equatable {
  /// Whether its memory is of huge pages; nil: for NICs, if enough are free.
  public var usesHugePages: Bool?
  /// How much that is, in MiB; nil: what the devices need.
  public var memoryMebibytes: Int?
  /// Whether NICs may read and write the workers' chunks.
  public var allowsZeroCopy: Bool = true
  /// The devices that are known to come; without a NIC among them, none can be opened later.
  public var deviceNames: [String] = []

  /// The usual ones.
  public init() {}
}

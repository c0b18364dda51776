// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A DPDK device to open as a port.
public struct DPDKPort: Sendable, Equatable {
  /// A PCI address with its domain, or the name of a virtual device such as `net_vhost0`.
  public let name: String
  /// The name and driver arguments in DPDK's devargs syntax.
  public let devargs: String
  /// Set if the device is a vhost-user back end, which ignores `devargs`.
  public var vhost: VhostSocket?
  /// The MAC address to assign to an underlay NIC. Nil keeps its own.
  public var mac: MACAddress?
  /// Nil for a single device.
  public var bond: DPDKBond?

  public init(name: String, devargs: String) {
    self.name = name
    self.devargs = devargs
  }
}

/// The socket of a vhost-user port, and what its guest is offered.
public struct VhostSocket: Sendable, Equatable {
  public let path: String
  /// Whether QEMU listens, and the port connects.
  public var isClient: Bool = false
  /// Whether the guest may send TCP GSO packets.
  public var offersTSO: Bool = false
  public var supportsIOMMU: Bool = false
  /// Whether a guest may arrive by post-copy migration.
  public var supportsPostcopy: Bool = false

  public init(path: String) { self.path = path }
}

/// Options for initialising DPDK, which happens once, for the first DPDK port.
public struct DPDKOptions: Sendable, Equatable {
  /// If nil, huge pages are used when there is a NIC and enough are free.
  public var usesHugePages: Bool?
  /// The size of DPDK's memory. If nil, it is derived from the devices.
  public var memoryMebibytes: Int?
  /// Whether NICs may read and write the workers' chunks.
  public var allowsZeroCopy: Bool = true
  /// The devices expected to be opened. Unless this includes a NIC, none can be added later.
  public var deviceNames: [String] = []
  /// How many of those devices form a bond.
  public var bondMemberCount: Int = 0

  public init() {}
}

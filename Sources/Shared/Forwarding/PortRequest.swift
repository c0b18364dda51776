// SPDX-License-Identifier: Apache-2.0

public import Inet

/// What a port is to the switch.
public enum PortKind: BitwiseCopyable, Sendable, Equatable {
  /// The outer network: frames carry outer headers.
  case underlay
  /// A container's or the host's own interface.
  case station
}

/// What moves a port's frames.
///
/// The engine duplicates descriptors; those named here stay the caller's to close.
public enum PortDriver: Sendable, Equatable {
  /// AF_XDP sockets on the queues of the request's interface.
  case afXDP
  /// Packet sockets: frames leave by the request's interface and come by the punt path, or, for the
  /// uplink of a VLAN, by that interface too.
  case afPacket
  /// Shared memory of a client that connects to this listening socket (`AF_UNIX`,
  /// `SOCK_SEQPACKET`). The request's interface is only a name, and its index is 0.
  case memif(listener: Int32)
  /// A device of DPDK; the request's interface is as for memif.
  case dpdk(DPDKPort)
}

/// A port, to be opened.
public struct PortRequest: Sendable {
  /// The index everybody will know it by.
  public var port: PortIndex
  /// What it is to the switch.
  public var kind: PortKind
  /// The interface whose queues are bound, in this process's network namespace.
  public var interface: String
  /// Its index.
  public var interfaceIndex: UInt32
  /// Its queues as they are before it is opened.
  public var queues: QueueCounts
  /// Counts them again when the program is on the interface, as some drivers add queues for it;
  /// nil if they stay as they are, or cannot be counted.
  public var recount: @Sendable () -> QueueCounts?
  /// The longest frame it carries, in bytes with the Ethernet header.
  public var frameLengthMax: Int
  /// Where outer packets for us arrive; for the underlay.
  public var overlayAddresses: [UnderlaySocketAddress]
  /// Whose ESP packets are for us, from the first frame on; for the underlay.
  public var securityAssociations: Set<SecurityAssociation>
  /// What decides in which mode its program runs, where the engine's options leave that open.
  public var modeSource: PortModeSource
  /// Whether the last try failed as well: then queues that are in use are not waited for so long.
  public var isRetry: Bool
  /// Whether only native mode carries all that arrives; for the underlay.
  public var needsNative: Bool
  /// What it is to a VLAN.
  public var vlanRole: VLANRole = .outside
  /// The number in the tags of an uplink; 0 for other ports.
  public var tag: UInt16 = 0
  /// What moves its frames.
  public var driver: PortDriver = .afXDP
  /// The tap that stands for an underlay which the kernel does not see.
  ///
  /// Its descriptor (`IFF_NO_PI`, not blocking) is duplicated. It gets all that is not for
  /// `overlayAddresses` or `securityAssociations`, and what the host sends into it leaves by the
  /// port.
  public var tap: Int32?

  /// Gathers what a port is.
  public init(
    port: PortIndex, kind: PortKind, interface: String, interfaceIndex: UInt32,
    queues: QueueCounts, recount: @escaping @Sendable () -> QueueCounts? = { nil },
    frameLengthMax: Int, overlayAddresses: [UnderlaySocketAddress] = [],
    securityAssociations: Set<SecurityAssociation> = [], modeSource: PortModeSource = .driver,
    isRetry: Bool = false, needsNative: Bool = false
  ) {
    self.port = port
    self.kind = kind
    self.interface = interface
    self.interfaceIndex = interfaceIndex
    self.queues = queues
    self.recount = recount
    self.frameLengthMax = frameLengthMax
    self.overlayAddresses = overlayAddresses
    self.securityAssociations = securityAssociations
    self.modeSource = modeSource
    self.isRetry = isRetry
    self.needsNative = needsNative
  }
}

/// The kernel's UDP sockets, to be opened as a port of the underlay.
public struct SocketPortRequest: Sendable {
  /// The index everybody will know it by.
  public var port: PortIndex
  /// The address to bind; 0.0.0.0: all, of both families.
  public var address: UnderlayAddress
  /// UDP ports; from the first of them goes what names none of them as its source.
  public var udpPorts: [UInt16]

  /// Gathers what the port is.
  public init(port: PortIndex, address: UnderlayAddress, udpPorts: [UInt16]) {
    self.port = port
    self.address = address
    self.udpPorts = udpPorts
  }
}

/// How many queues an interface uses.
public struct QueueCounts: Equatable, Sendable {
  /// Those that frames arrive on, each of which AF_XDP must bind.
  public var receive: Int
  /// Those that frames can leave by, the first ones; they may be fewer.
  public var transmit: Int

  /// Notes both numbers.
  public init(receive: Int, transmit: Int) {
    self.receive = receive
    self.transmit = transmit
  }
}

/// What the overlay's ESP packets are known by when they arrive (RFC 4301, section 4.1).
public struct SecurityAssociation: Hashable, Sendable, BitwiseCopyable {
  /// The outer destination address.
  public var address: UnderlayAddress
  /// The security parameters index (SPI), which the receiver chose.
  public var identifier: UInt32

  /// Pairs an address with an SPI.
  @inlinable
  public init(address: UnderlayAddress, identifier: UInt32) {
    self.address = address
    self.identifier = identifier
  }
}

extension SecurityAssociation: CustomStringConvertible {
  /// `address 0x1234abcd`.
  public var description: String {
    let digits = String(identifier, radix: 16)
    return "\(address) 0x\(String(repeating: "0", count: 8 - digits.count))\(digits)"
  }
}

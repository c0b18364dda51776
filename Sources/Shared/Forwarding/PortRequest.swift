// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The role of a port in the switch.
public enum PortKind: BitwiseCopyable, Sendable, Equatable {
  /// Connects to the physical network and carries encapsulated frames.
  case underlay
  /// An access port for a container or for the host itself.
  case station
}

/// The driver to open a port with.
///
/// The engine duplicates descriptors, so the caller keeps ownership.
public enum PortDriver: Sendable, Equatable {
  /// AF_XDP sockets on the queues of the request's interface.
  case afXDP
  /// AF_PACKET sockets that transmit on the interface and receive through the punt path. A VLAN
  /// uplink also receives on the interface.
  case afPacket
  /// A memif server on this listening socket (`AF_UNIX`, `SOCK_SEQPACKET`). The request's interface
  /// is only a label, with index 0.
  case memif(listener: Int32)
  /// A DPDK device. The request's interface is only a label, with index 0.
  case dpdk(DPDKPort)
}

/// The parameters for opening a port.
public struct PortRequest: Sendable {
  public var port: PortIndex
  public var kind: PortKind
  /// The interface whose queues are bound, in this process's network namespace.
  public var interface: String
  public var interfaceIndex: UInt32
  /// The interface's queue counts before opening.
  public var queues: QueueCounts
  /// Recounts the queues once XDP is attached, as some drivers add queues. Nil keeps `queues`.
  public var recount: @Sendable () -> QueueCounts?
  /// In bytes, including the Ethernet header.
  public var frameLengthMax: Int
  /// For the underlay: the local addresses and UDP ports of overlay traffic.
  public var overlayAddresses: [UnderlaySocketAddress]
  /// For the underlay: the initial inbound ESP associations.
  public var securityAssociations: Set<InboundSAIdentifier>
  /// How to select the XDP mode if the engine's options leave it open.
  public var modeSource: XDPModeSelection
  /// Whether a previous attempt failed, which shortens the wait for busy queues.
  public var isRetry: Bool
  /// For the underlay: whether generic XDP would lose packets on this interface.
  public var needsNative: Bool
  public var vlanRole: VLANRole = .outside
  /// The VLAN ID of an uplink or of a kernel-bypass underlay, otherwise 0.
  public var tag: UInt16 = 0
  public var driver: PortDriver = .afXDP
  /// The TAP descriptor (`IFF_NO_PI`, non-blocking) of a kernel-bypass underlay. The engine
  /// duplicates it.
  ///
  /// Traffic that matches neither `overlayAddresses` nor `securityAssociations` goes to the TAP
  /// device, and its output leaves through the port.
  public var tap: Int32?
  /// For memif: the client of an earlier engine. The engine duplicates the descriptors.
  public var memifClient: MemifConnection?

  public init(
    port: PortIndex, kind: PortKind, interface: String, interfaceIndex: UInt32,
    queues: QueueCounts, recount: @escaping @Sendable () -> QueueCounts? = { nil },
    frameLengthMax: Int, overlayAddresses: [UnderlaySocketAddress] = [],
    securityAssociations: Set<InboundSAIdentifier> = [], modeSource: XDPModeSelection = .driver,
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

/// The parameters for opening an underlay port backed by kernel UDP sockets.
public struct UDPUnderlayPortRequest: Sendable {
  public var port: PortIndex
  /// The bind address. 0.0.0.0 means any IPv4 or IPv6 address.
  public var address: UnderlayAddress
  /// The ports to bind. The first also sends frames whose source port is not listed.
  public var udpPorts: [UInt16]

  public init(port: PortIndex, address: UnderlayAddress, udpPorts: [UInt16]) {
    self.port = port
    self.address = address
    self.udpPorts = udpPorts
  }
}

/// Which datagrams a UDP socket port sends from the lanes' source ports.
public struct LanePortUse: Equatable, Sendable {
  /// The bound port that sends, with a raised TTL, for a lane whose own port is not used.
  public var meshPort: UInt16
  public var sendsLanes: Bool
  /// Whether VXLAN flows are spread over the ports too, instead of leaving from one.
  public var sendsVXLAN: Bool

  public init(meshPort: UInt16, sendsLanes: Bool, sendsVXLAN: Bool) {
    (self.meshPort, self.sendsLanes, self.sendsVXLAN) = (meshPort, sendsLanes, sendsVXLAN)
  }
}

/// How many queues an interface uses.
public struct QueueCounts: Equatable, Sendable {
  public var receive: Int
  /// May be less than `receive`, in which case only the first queues transmit.
  public var transmit: Int

  public init(receive: Int, transmit: Int) {
    self.receive = receive
    self.transmit = transmit
  }
}

/// Identifies inbound ESP packets by destination address and SPI (RFC 4301, section 4.1).
public struct InboundSAIdentifier: Hashable, Sendable, BitwiseCopyable {
  /// The outer destination address.
  public var address: UnderlayAddress
  /// The security parameters index (SPI), which the receiver chose.
  public var identifier: UInt32

  @inlinable
  public init(address: UnderlayAddress, identifier: UInt32) {
    self.address = address
    self.identifier = identifier
  }
}

extension InboundSAIdentifier: CustomStringConvertible {
  public var description: String {
    let digits = String(identifier, radix: 16)
    return "\(address) 0x\(String(repeating: "0", count: 8 - digits.count))\(digits)"
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import MeshAPI

/// The underlay-related settings from the configuration.
struct UnderlaySettings {
  /// The underlay interface's name; if nil, all hosts are reached through kernel sockets.
  let interface: String?
  let mode: UnderlayMode
  /// Whether `underlay.xdp` rules out native mode.
  let isXDPGeneric: Bool
  /// The settings of a memif or DPDK underlay; nil for other modes.
  let tapped: UserspaceUnderlay?
  let isEncrypted: Bool
  /// The configured container MTU, or nil to derive it from the underlay.
  private(set) var overlayMTU: Int?
  /// Whether the listen address, a peer or a VTEP is configured with an IPv6 address.
  private(set) var namesIPv6: Bool
  /// Whether a configured address is loopback, link-local or 464XLAT/DS-Lite IPv4, in which case
  /// such addresses of the underlay count as IPv4 connectivity.
  let namesAuxiliaryAddress: Bool
  let vxlanPort: UInt16
  let meshPort: UInt16?
  /// The sockets' bind address; 0.0.0.0 for all.
  let listenAddress: UnderlayAddress
  /// The destination UDP ports of static VTEPs.
  private var endpointPorts: Set<UInt16>

  init(_ options: ControlPlaneOptions) {
    interface = options.config.underlay.interface
    mode = options.config.underlay.mode
    isXDPGeneric = options.config.underlay.xdp == .generic
    tapped = UserspaceUnderlay(options.config.underlay)
    isEncrypted = options.mesh?.isEncrypted == true
    vxlanPort = options.config.underlay.vxlanPort
    meshPort = options.mesh?.port
    listenAddress = options.mesh?.bindAddress ?? UnderlayAddress.any
    overlayMTU = options.config.overlay.mtu
    namesIPv6 = options.namesIPv6
    namesAuxiliaryAddress = options.namedAddresses.contains(where: \.isAuxiliary)
    endpointPorts = Set(options.config.vteps.map(\.port))
  }

  /// Applies the reloadable settings.
  mutating func adopt(_ options: ControlPlaneOptions) {
    overlayMTU = options.config.overlay.mtu
    namesIPv6 = options.namesIPv6
    endpointPorts = Set(options.config.vteps.map(\.port))
  }

  /// Returns the local UDP ports for tunnel packets, followed by `others`. VXLAN is sent from the
  /// first.
  func udpPorts(besides others: [UInt16]) -> [UInt16] {
    var ports = meshPort.map { [MeshUDPPorts.vxlan($0), $0] } ?? []
    // Without static VTEPs, leave the standard VXLAN port to other software.
    if !endpointPorts.isEmpty { ports.append(vxlanPort) }
    return ports + others
  }

  /// Returns the local and remote tunnel ports. A peer's sleeve port is one below its VXLAN port.
  func udpPortsOfBothEnds(besides others: [UInt16]) -> Set<UInt16> {
    endpointPorts.union(udpPorts(besides: others) + others.map { $0 &- 1 })
  }

  /// Returns the combinations of local address and port that receive tunnel packets.
  func overlayAddresses(_ addresses: [UnderlayPrefix], ports: [UInt16]) -> [UnderlaySocketAddress] {
    ports.flatMap { port in
      addresses.map(\.address)
        .filter { port == vxlanPort || listenAddress.isAny || $0 == listenAddress }
        .map { UnderlaySocketAddress($0, port: port) }
    }
  }

  /// Returns a status message if the host lacks the mesh listen address.
  ///
  /// The sockets are bound regardless, and work as soon as the address appears.
  func listenProblem(_ host: any HostNetworking) -> String? {
    // Every host has all of 127.0.0.0/8.
    guard !listenAddress.isAny, !listenAddress.isLoopback,
      let found = try? host.underlayAddresses(of: nil),
      !found.contains(where: { $0.address == listenAddress })
    else { return nil }
    return
      "\(listenAddress), which mesh.listen names, is no address of this host; waiting for it"
  }
}

extension ControlPlaneOptions {
  fileprivate var namesIPv6: Bool { namedAddresses.contains { $0.isIPv6 && !$0.isAny } }

  fileprivate var namedAddresses: [UnderlayAddress] {
    let peers: [UnderlayAddress] = (mesh?.targets ?? []).compactMap {
      PeerTarget($0).flatMap { UnderlayAddress($0.host) }
    }
    return peers + config.vteps.map(\.address) + [mesh?.bindAddress ?? .any]
  }
}

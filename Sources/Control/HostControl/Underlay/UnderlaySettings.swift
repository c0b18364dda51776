// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import ControlEvents
internal import ControlTypes
internal import HostNetwork
internal import Inet
internal import Reports

/// What the configuration says about the way to the other hosts.
struct UnderlaySettings {
  /// The interface; nil: all are reached through the kernel's sockets.
  let interface: String?
  /// How it may be used.
  let mode: UnderlayMode
  /// Nil unless a tap stands for it.
  let tapped: UserspaceUnderlay?
  /// Whether frames to other hosts are sealed.
  let isEncrypted: Bool
  /// What containers get, in bytes; nil: what the underlay's MTU leaves.
  private(set) var overlayMTU: Int?
  /// Whether an address of IPv6 is named: to listen at, of a peer or of an endpoint.
  private(set) var namesIPv6: Bool
  let vxlanPort: UInt16
  private let meshPort: UInt16?
  private let listenAddress: UnderlayAddress
  /// The UDP ports that configured endpoints receive at.
  private var endpointPorts: Set<UInt16>

  init(_ options: ControlPlaneOptions) {
    interface = options.config.underlay.interface
    mode = options.config.underlay.mode
    tapped = UserspaceUnderlay(options.config.underlay)
    isEncrypted = options.mesh?.password != nil
    vxlanPort = options.config.underlay.vxlanPort
    meshPort = options.mesh?.port
    listenAddress = options.mesh?.bindAddress ?? UnderlayAddress.any
    overlayMTU = options.config.overlay.mtu
    namesIPv6 = options.namesIPv6
    endpointPorts = Set(options.config.vteps.map(\.port))
  }

  /// Takes over what a reload can change.
  mutating func adopt(_ options: ControlPlaneOptions) {
    overlayMTU = options.config.overlay.mtu
    namesIPv6 = options.namesIPv6
    endpointPorts = Set(options.config.vteps.map(\.port))
  }

  /// The address that sockets are bound to; 0.0.0.0: all.
  var socketAddress: UnderlayAddress { listenAddress }

  /// The UDP ports that outer packets for us are sent to, with those that peers use besides; from
  /// the first of them goes VXLAN.
  func udpPorts(besides others: [UInt16]) -> [UInt16] {
    var ports = meshPort.map { [MeshPorts.vxlan($0), $0] } ?? []
    // Somebody else may have it, as long as nothing of ours comes there.
    if !endpointPorts.isEmpty { ports.append(vxlanPort) }
    return ports + others
  }

  /// The same with the ports of other hosts; a peer has sleeve one below its VXLAN.
  func udpPortsOfBothEnds(besides others: [UInt16]) -> Set<UInt16> {
    endpointPorts.union(udpPorts(besides: others) + others.map { $0 &- 1 })
  }

  /// Where outer packets for us arrive, of the addresses that there are.
  func overlayAddresses(_ addresses: [UnderlayPrefix], ports: [UInt16]) -> [UnderlaySocketAddress] {
    ports.flatMap { port in
      addresses.map(\.address)
        .filter { port == vxlanPort || listenAddress.isAny || $0 == listenAddress }
        .map { UnderlaySocketAddress($0, port: port) }
    }
  }

  /// That the address which the mesh is to receive at is not among those of the host; nil if it is.
  ///
  /// The sockets are bound to it all the same, and work as soon as it comes.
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
  fileprivate var namesIPv6: Bool {
    let peers: [UnderlayAddress] = (mesh?.targets ?? []).compactMap {
      PeerTarget($0).flatMap { UnderlayAddress($0.host) }
    }
    return (peers + config.vteps.map(\.address) + [mesh?.bindAddress ?? .any]).contains {
      $0.isIPv6 && !$0.isAny
    }
  }
}

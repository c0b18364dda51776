// SPDX-License-Identifier: Apache-2.0

import Config
import DataplaneTestSupport
import Forwarding
import Inet
import Routing
import TestSupport

@testable import Components
@testable import ControlPlane

/// The test topology: four containers, two VXLAN endpoints and three mesh peers.
enum Site {
  enum Place {
    case port(PortIndex)
    case endpoint(Int)
    case peer(Int)
  }

  struct Station {
    let number: Int
    let place: Place

    var mac: MACAddress { stationMAC(number + 1) }
    /// Every third station is in a second subnet.
    var address: IPv4Address {
      IPv4Address(bits: (number % 3 == 2 ? 0x0A21_0001 : 0x0A20_0001) + UInt32(number))
    }
  }

  /// The container ports and their maximum frame lengths.
  static let ports = [(port(4), 1514), (port(5), 1514), (port(6), 1514), (port(7), 1014)]

  /// Stations 0 to 4 are local, and 3 and 4 share a port.
  ///
  /// Peer 1 is a neighbour, peer 2 is reached through it, and peer 3 is an encrypted neighbour.
  static let stations = [
    Place.port(port(4)), .port(port(5)), .port(port(6)), .port(port(7)), .port(port(7)),
    .endpoint(0), .endpoint(1), .peer(1), .peer(2), .peer(3),
  ].enumerated().map { Station(number: $0, place: $1) }

  /// The local underlay addresses and UDP ports.
  static let addresses = [4789, MemorySwitch.meshPort].flatMap { port in
    [false, true].map { UnderlaySocketAddress(underlay(MemorySwitch.ownAddress, $0), port: port) }
  }

  static func underlay(_ address: IPv4Address, _ isOverIPv6: Bool) -> UnderlayAddress {
    isOverIPv6 ? UnderlayAddress(standingFor: address) : UnderlayAddress(address)
  }

  /// Returns a whole UDP datagram, then the two fragments of another datagram of the same flow.
  static func fragmentedFlow(from: Int, to: Int, sourcePort: UInt16, isIPv6: Bool) -> [[UInt8]] {
    let (builder, payload) = (builder(from: from, to: to), [UInt8](repeating: 7, count: 56))
    let whole = builder.udp(sourcePort: sourcePort, destinationPort: 2000, payload: payload)
    let fragments = builder.fragments(
      size: 32, sourcePort: sourcePort, destinationPort: 2000, payload: payload)
    guard isIPv6 else { return [whole] + fragments }
    return [builder.ipv6(nextHeader: 17, payload: Array(whole[34...]))]
      + zip([1, 32] as [UInt8], fragments).map {
        builder.ipv6(nextHeader: 44, payload: [17, 0, 0, $0, 1, 2, 3, 4] + $1[34...])
      }
  }

  static var options: ControlPlaneOptions {
    ControlPlaneOptions(Configuration(), hostName: "h")
  }

  /// The second endpoint has a smaller path MTU, and false ECN marks.
  static var endpoints: [StaticVTEPRoute] { endpoints(isOverIPv6: false) }

  static func endpoints(isOverIPv6: Bool) -> [StaticVTEPRoute] {
    [(0, 1514), (1, 1200)].map { number, length in
      var path = path(
        to: underlay(endpointAddress(number), isOverIPv6), by: hopMAC(number), port: 4789,
        length: length)
      path.ignoresMarks = number == 1
      return StaticVTEPRoute(
        name: .init(address: path.destination, network: path.network), path: path)
    }
  }

  static var mesh: MeshTableState { mesh(isOverIPv6: false) }

  static func mesh(isOverIPv6: Bool) -> MeshTableState {
    let (one, three) = (underlay(peerAddress(1), isOverIPv6), underlay(peerAddress(3), isOverIPv6))
    let first = path(to: one, by: peerMAC(1), port: MemorySwitch.meshPort, length: 1390)
    return MeshTableState(
      name: name(0), shortID: ShortID(MemorySwitch.meshShortIDs[0]),
      vxlanPort: MemorySwitch.meshPort, sleevePort: 6783, otherPorts: [],
      sources: [one: .unencrypted, three: .encrypted], links: [],
      peers: (1...3).map {
        MeshTableState.Peer(
          name: name($0), shortID: ShortID(MemorySwitch.meshShortIDs[$0]),
          path: $0 == 3 ? nil : first, broadcast: [], hasRoute: true, isNeighbour: $0 != 2)
      }, flood: [name(1)])
  }

  /// Peer 0 is the local host.
  static func name(_ peer: Int) -> PeerName { PeerName(bits: 0x0200_0000_DD00 + UInt64(peer)) }

  private static func path(
    to address: UnderlayAddress, by hop: MACAddress, port: UInt16, length: Int
  ) -> TunnelEndpointPath {
    var path = TunnelEndpointPath(
      sourceMAC: MemorySwitch.ownMAC, destinationMAC: hop,
      source: underlay(MemorySwitch.ownAddress, address.isIPv6),
      destination: address, destinationPort: port,
      network: VirtualNetwork(bits: MemorySwitch.network), innerLengthMax: length)
    path.underlayPort = .underlay
    return path
  }

  // MARK: Frames

  static func builder(from: Int, to: Int) -> FrameBuilder {
    FrameBuilder(
      sourceMAC: stations[from].mac, destinationMAC: stations[to].mac,
      source: stations[from].address, destination: stations[to].address)
  }

  /// A frame of 42 bytes.
  static func datagram(from: Int, to: Int) -> [UInt8] {
    builder(from: from, to: to).udp(sourcePort: 1000, destinationPort: 2000)
  }

  /// Returns a station's frame as this host receives it, encapsulated if remote, and its ingress
  /// port.
  static func arrival(of frame: [UInt8], from station: Int) -> (frame: [UInt8], port: PortIndex) {
    switch stations[station].place {
    case .port(let port): return (frame, port)
    case .endpoint(let number): return (outer(from: number, frame), .underlay)
    case .peer(let number):
      let numbers = MemorySwitch.meshShortIDs
      let network = meshNetwork(from: numbers[number], to: numbers[0])
      return (meshOuter(fromPeer: number == 2 ? 1 : number, frame, network: network), .underlay)
    }
  }
}

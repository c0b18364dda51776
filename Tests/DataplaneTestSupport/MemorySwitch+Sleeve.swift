// SPDX-License-Identifier: Apache-2.0

import Dataplane
package import Forwarding
package import Inet
package import Routing
import Sealing
import Tables

/// Options for `joinSleeve`.
package struct SleeveOptions {
  /// 32-byte session keys for neighbours 1 and 2. A link without a key is unencrypted.
  package var keys: [Int: [UInt8]] = [:]
  /// Whether the switch initiated the connections.
  package var isOutbound = true
  /// The largest UDP payload that needs no fragmentation.
  package var datagramLengthMax = 1472
  /// Whether larger datagrams may be sent fragmented.
  package var mayFragment = false
  /// Neighbours that are sent VXLAN although they also have a sleeve link.
  package var neighboursByVXLAN: Set<Int> = []
  /// The longest frame that the socket port carries.
  package var socketFrameLengthMax = 3840

  package init() {}
}

/// The endpoints and keys created by `joinSleeve`, by peer number from 1.
package struct SleeveMesh {
  package var peers: [Int: EndpointIndex] = [:]
  package var sleeveLinks: [Int: EndpointIndex] = [:]
  package var vxlanLinks: [Int: EndpointIndex] = [:]
  /// Encryption key indices.
  package var sealing: [Int: UInt16] = [:]
  /// Decryption key indices.
  package var opening: [Int: UInt16] = [:]
}

extension MemorySwitch {
  package static let sleevePort: UInt16 = 6783
  /// The port that simulates the kernel's UDP sockets, added by `joinSleeve`.
  package static let sockets = PortIndex(10)
  /// Names of the switch (index 0) and its peers after `joinSleeve`.
  package static let peerNames: [PeerName] = (0..<4).map {
    PeerName(bits: 0x0A_00_00_00_00_A0 + $0)
  }

  /// Joins a mesh with the topology of `joinMesh`, adding peer names and sleeve links.
  package func joinSleeve(_ sleeve: SleeveOptions = SleeveOptions()) throws -> SleeveMesh {
    model.addPort(MemorySwitch.sockets, receivesFloods: false)
    try start(
      MemorySwitch.sockets, kind: .underlay, frameLengthMax: sleeve.socketFrameLengthMax)
    var mesh = SleeveMesh()
    for neighbour in 1...2 { try addLinks(to: neighbour, sleeve, &mesh) }
    for number in 1...3 {
      let name = MemorySwitch.peerNames[number]
      mesh.peers[number] = try found(
        model.addPeer(named: name, underlayPort: MemorySwitch.underlay))
    }
    for (number, index) in mesh.peers {
      let neighbour = min(number, 2)
      model.setPeer(
        index, shortID: ShortID(MemorySwitch.meshShortIDs[number]),
        path: sleeve.neighboursByVXLAN.contains(neighbour)
          ? vxlanPath(to: neighbour) : sleevePath(to: neighbour, sleeve, mesh),
        broadcast: [mesh.peers[number == 1 ? 2 : 1]].compactMap(\.self))
    }
    model.setMesh(
      shortID: ShortID(MemorySwitch.meshShortIDs[0]), port: MemorySwitch.meshPort,
      sleevePort: MemorySwitch.sleevePort, name: MemorySwitch.peerNames[0])
    model.setMeshFlood([1, 2].compactMap { mesh.peers[$0] })
    setNeighbours([1: false, 2: false])
    publish()
    return mesh
  }

  private func addLinks(
    to neighbour: Int, _ sleeve: SleeveOptions, _ mesh: inout SleeveMesh
  ) throws {
    if let bytes = sleeve.keys[neighbour] {
      let key = try found(SessionKey(bytes: bytes))
      mesh.sealing[neighbour] = try found(
        keys.add(
          FrameKey(secretbox: key, isSenderOutbound: sleeve.isOutbound, isEncrypting: true)))
      mesh.opening[neighbour] = try found(
        keys.add(
          FrameKey(secretbox: key, isSenderOutbound: !sleeve.isOutbound, isEncrypting: false)))
    }
    let name = MemorySwitch.peerNames[neighbour]
    let shortID = ShortID(MemorySwitch.meshShortIDs[neighbour])
    let link = try found(
      model.addLink(to: name, by: .sleeve, underlayPort: MemorySwitch.underlay))
    model.setLink(
      link, shortID: shortID, path: sleevePath(to: neighbour, sleeve, mesh),
      receives: LinkReceiveState(isReceiving: true, opening: mesh.opening[neighbour]))
    mesh.sleeveLinks[neighbour] = link
    let other = try found(
      model.addLink(to: name, by: .vxlan, underlayPort: MemorySwitch.underlay))
    model.setLink(other, shortID: shortID, path: vxlanPath(to: neighbour))
    mesh.vxlanLinks[neighbour] = other
  }

  package func sleevePath(
    to neighbour: Int, _ sleeve: SleeveOptions, _ mesh: SleeveMesh
  ) -> TunnelEndpointPath {
    var path = vxlanPath(to: neighbour)
    let overhead = mesh.sealing[neighbour] == nil ? 6 + 14 : 30 + 14
    path.destinationPort = MemorySwitch.sleevePort
    path.innerLengthMax = sleeve.datagramLengthMax - overhead
    path.sealing = mesh.sealing[neighbour]
    path.sleeve = TunnelEndpointPath.Sleeve(
      sourcePort: MemorySwitch.sleevePort, datagramLengthMax: sleeve.datagramLengthMax,
      fragmentPort: MemorySwitch.sockets, mayFragment: sleeve.mayFragment)
    return path
  }

  package func vxlanPath(to neighbour: Int) -> TunnelEndpointPath {
    TunnelEndpointPath(
      sourceMAC: MemorySwitch.ownMAC, destinationMAC: peerMAC(neighbour),
      source: options.underlay(MemorySwitch.ownAddress),
      destination: options.underlay(peerAddress(neighbour)),
      destinationPort: MemorySwitch.meshPort, network: VirtualNetwork(bits: 0xABCDEF),
      innerLengthMax: options.frameLengthMax)
  }

  /// Returns the control frames received since the last call.
  package func takeControlFrames() -> [ControlFrame] {
    var taken: [ControlFrame] = []
    while let frame = controlFrames.next() { taken.append(frame) }
    controlFrames.release()
    return taken
  }

  /// Requests a control frame, which the worker sends in its next iteration.
  package func order(_ order: ControlFrameRequest) {
    precondition(controlRequests.append(order), "the ring of orders has room")
    controlRequests.publish()
  }
}

private func found<Value>(_ value: Value?) throws -> Value {
  guard let value else { throw MemorySwitchError.missing }
  return value
}

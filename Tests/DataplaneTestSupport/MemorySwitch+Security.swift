// SPDX-License-Identifier: Apache-2.0

import Dataplane
package import Forwarding
package import Inet
package import Routing
package import Sealing
import Tables

/// The encapsulation and encryption used with one neighbour.
package enum NeighbourWay: Sendable, Equatable {
  case plainVXLAN
  /// As VXLAN in ESP.
  case sealedVXLAN
  case plainSleeve
  case sealedSleeve(CipherSuite)

  package var overlay: Overlay {
    switch self {
    case .plainVXLAN, .sealedVXLAN: .vxlan
    case .plainSleeve, .sealedSleeve: .sleeve
    }
  }

  /// Nil if unencrypted.
  package var suite: CipherSuite? {
    switch self {
    case .plainVXLAN, .plainSleeve: nil
    case .sealedVXLAN: .aes256gcm
    case .sealedSleeve(let suite): suite
    }
  }
}

/// Options for `joinSecurely`.
package struct SecurityOptions {
  /// Encapsulation by neighbour number; must include neighbours 1 and 2.
  package var ways: [Int: NeighbourWay] = [1: .sealedVXLAN, 2: .sealedVXLAN]
  /// Whether the switch initiated the connections.
  package var isOutbound = true
  /// The largest sleeve UDP payload that needs no fragmentation.
  package var datagramLengthMax = 1472
  /// Whether larger datagrams may be sent fragmented.
  package var mayFragment = false
  /// The longest frame that the socket port carries.
  package var socketFrameLengthMax = 3840

  package init() {}
}

/// The endpoints and keys created by `joinSecurely`, by peer number from 1.
package struct SecureMesh {
  package var peers: [Int: EndpointIndex] = [:]
  /// The link to each neighbour.
  package var links: [Int: EndpointIndex] = [:]
  /// Indices of the switch's encryption keys.
  package var sealing: [Int: UInt16] = [:]
  /// Indices of the switch's decryption keys.
  package var opening: [Int: UInt16] = [:]
  /// The neighbours' key table.
  package let others = FrameKeys()
  /// Indices of the neighbours' encryption keys in `others`.
  package var othersSealing: [Int: UInt16] = [:]
  /// Indices of the neighbours' decryption keys in `others`.
  package var othersOpening: [Int: UInt16] = [:]
}

extension MemorySwitch {
  /// Joins a mesh with per-neighbour encapsulation and encryption.
  ///
  /// Peers in `security.ways` are neighbours; peer 3, if absent, is behind peer 2. Local floods go
  /// to all neighbours, and a peer's floods to all but its next hop.
  package func joinSecurely(
    _ security: SecurityOptions = SecurityOptions()
  ) throws -> SecureMesh {
    model.addPort(MemorySwitch.sockets, receivesFloods: false)
    try start(
      MemorySwitch.sockets, kind: .underlay, frameLengthMax: security.socketFrameLengthMax)
    var mesh = SecureMesh()
    for neighbour in security.ways.keys.sorted() {
      try exchangeKeys(with: neighbour, security, &mesh)
      try addLink(to: neighbour, security, &mesh)
    }
    let numbers = Set(security.ways.keys).union([3])
    for number in numbers.sorted() {
      mesh.peers[number] = try found(
        model.addPeer(
          named: MemorySwitch.peerName(number), underlayPort: MemorySwitch.underlay))
    }
    for (number, index) in mesh.peers {
      let neighbour = security.ways[number] == nil ? 2 : number
      model.setPeer(
        index, shortID: ShortID(MemorySwitch.peerShortID(number)),
        path: try path(to: neighbour, security, mesh),
        broadcast: security.ways.keys.sorted().filter { $0 != neighbour }
          .compactMap { mesh.peers[$0] })
    }
    model.setMesh(
      shortID: ShortID(MemorySwitch.meshShortIDs[0]), port: MemorySwitch.meshPort,
      sleevePort: MemorySwitch.sleevePort, name: MemorySwitch.peerNames[0])
    model.setMeshFlood(security.ways.keys.sorted().compactMap { mesh.peers[$0] })
    setNeighbours(security.ways.mapValues { $0.suite != nil })
    publish()
    return mesh
  }

  /// Returns a peer's name; peer 0 is the switch itself.
  package static func peerName(_ number: Int) -> PeerName {
    PeerName(bits: peerNames[0].bits + UInt64(number))
  }

  /// Returns a peer's short ID; peer 0 is the switch itself.
  package static func peerShortID(_ number: Int) -> UInt16 {
    number < meshShortIDs.count ? meshShortIDs[number] : 0xE00 + UInt16(number)
  }

  private func addLink(
    to neighbour: Int, _ security: SecurityOptions, _ mesh: inout SecureMesh
  ) throws {
    let way = try found(security.ways[neighbour])
    let link = try found(
      model.addLink(
        to: MemorySwitch.peerName(neighbour), by: way.overlay,
        underlayPort: MemorySwitch.underlay))
    model.setLink(
      link, shortID: ShortID(MemorySwitch.peerShortID(neighbour)),
      path: try path(to: neighbour, security, mesh),
      receives: LinkReceiveState(
        isReceiving: true, opening: mesh.opening[neighbour],
        identifiers: way == .sealedVXLAN
          ? [MemorySwitch.identifier(from: neighbour, way.overlay)] : []))
    mesh.links[neighbour] = link
  }

  package func path(
    to neighbour: Int, _ security: SecurityOptions, _ mesh: SecureMesh
  ) throws -> TunnelEndpointPath {
    var path = vxlanPath(to: neighbour)
    path.sealing = mesh.sealing[neighbour]
    switch try found(security.ways[neighbour]) {
    case .plainVXLAN: break
    case .sealedVXLAN: path.innerLengthMax = espFrameLengthMax
    case .plainSleeve, .sealedSleeve:
      path.destinationPort = MemorySwitch.sleevePort
      path.innerLengthMax =
        security.datagramLengthMax - (mesh.sealing[neighbour] == nil ? 6 + 14 : 30 + 14)
      path.sleeve = TunnelEndpointPath.Sleeve(
        sourcePort: MemorySwitch.sleevePort, datagramLengthMax: security.datagramLengthMax,
        fragmentPort: MemorySwitch.sockets, mayFragment: security.mayFragment)
    }
    return path
  }

  /// The longest inner frame that fits in ESP. The overhead is Ethernet 14, IPv4 20, ESP header and
  /// IV 16, and tag 16. The plaintext (UDP and VXLAN 16, frame, trailer 2) is padded to a multiple
  /// of 4.
  package var espFrameLengthMax: Int { (options.frameLengthMax + 50 - 66) / 4 * 4 - 18 }

  // MARK: Keys

  /// The key ID (for ESP, the SPI) of packets from a neighbour.
  package static func identifier(
    from neighbour: Int, _ overlay: Overlay, generation: Int = 0
  ) -> UInt32 {
    (overlay == .vxlan ? 0x1000_0000 : 0) + UInt32(neighbour + 8 * generation)
  }

  /// The key ID (for ESP, the SPI) of packets to a neighbour.
  package static func identifier(
    to neighbour: Int, _ overlay: Overlay, generation: Int = 0
  ) -> UInt32 {
    (overlay == .vxlan ? 0x2000_0000 : 64) + UInt32(neighbour + 8 * generation)
  }

  /// Creates keys for both directions and records them in `mesh`. The old keys stay installed.
  ///
  /// Each `generation`, from 0 to 7, yields different keys.
  package func exchangeKeys(
    with neighbour: Int, _ security: SecurityOptions, _ mesh: inout SecureMesh,
    generation: Int = 0
  ) throws {
    let way = try found(security.ways[neighbour])
    guard let suite = way.suite else { return }
    func key(isFromSwitch: Bool, isEncrypting: Bool) throws -> FrameKey {
      let base = try found(SessionKey(bytes: MemorySwitch.keyBytes(neighbour)))
      guard suite != .secretbox else {
        return FrameKey(
          secretbox: base, isSenderOutbound: security.isOutbound == isFromSwitch,
          isEncrypting: isEncrypting)
      }
      let identifier =
        isFromSwitch
        ? MemorySwitch.identifier(to: neighbour, way.overlay, generation: generation)
        : MemorySwitch.identifier(from: neighbour, way.overlay, generation: generation)
      return FrameKey(
        suite, layout: way.overlay == .vxlan ? .esp : .sleeve, isEncrypting: isEncrypting,
        identifier: identifier, from: base,
        nonce: [UInt8](repeating: UInt8(truncatingIfNeeded: identifier), count: 32),
        info: isFromSwitch ? [1] : [2])
    }
    mesh.sealing[neighbour] = try found(keys.add(key(isFromSwitch: true, isEncrypting: true)))
    mesh.opening[neighbour] = try found(keys.add(key(isFromSwitch: false, isEncrypting: false)))
    mesh.othersSealing[neighbour] = try found(
      mesh.others.add(key(isFromSwitch: false, isEncrypting: true)))
    mesh.othersOpening[neighbour] = try found(
      mesh.others.add(key(isFromSwitch: true, isEncrypting: false)))
  }

  /// The key of the connection to a neighbour.
  package static func keyBytes(_ neighbour: Int) -> [UInt8] {
    (0..<32).map { UInt8(truncatingIfNeeded: 50 * neighbour + $0) }
  }
}

private func found<Value>(_ value: Value?) throws -> Value {
  guard let value else { throw MemorySwitchError.missing }
  return value
}

// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet
internal import Mesh
internal import Sealing

// Converts between the mesh's neighbours and the links of a handover.
extension HandedLinks {
  /// Describes the sleeve links of `neighbours`. `release` takes a key from the data plane.
  init(
    of neighbours: [MeshForwardingState.Neighbour], owner: PeerName,
    release: (FrameKey) -> FrameKey?
  ) {
    self.init()
    for one in neighbours {
      guard let sleeve = one.sleeve, let remote: UnderlaySocketAddress = sleeve.remote,
        let security: LinkKeySet = sleeve.security,
        let sealing: FrameKey = security.sealing.flatMap(release)
      else { continue }
      let openings: [FrameKey] = security.openings.compactMap(release)
      var link = Link(
        owner: owner, peer: one.name, local: one.local, remote: remote, localPort: sleeve.localPort)
      link.frameLengthMax = UInt16(clamping: sleeve.frameLengthMax)
      link.datagramLengthMax = UInt16(clamping: sleeve.datagramLengthMax)
      link.mayFragment = sleeve.mayFragment
      link.remoteWorkerCount = sleeve.lanes.map { UInt8(clamping: $0.remoteWorkerCount) }
      link.areLanePortsOpen = sleeve.lanes?.arePortsOpen == true
      (link.finishesChecksums, link.isDistant) = (one.finishesChecksums, one.isDistant)
      link.transmitKey = keys.count
      link.receiveKeys = openings.indices.map { keys.count + 1 + $0 }
      keys += [sealing] + openings
      links.append(link)
    }
  }

  /// The links that a host with this name and mesh port can continue.
  func neighbours(
    of owner: PeerName, port: UInt16, at now: MeshInstant
  ) -> [MeshForwardingState.Neighbour] {
    func key(_ index: Int, isEncrypting: Bool) -> FrameKey? {
      keys.indices.contains(index) && keys[index].isEncrypting == isEncrypting ? keys[index] : nil
    }
    return links.filter { $0.owner == owner && $0.localPort == port }.compactMap { link in
      let openings: [FrameKey] = link.receiveKeys.compactMap { key($0, isEncrypting: false) }
      guard let sealing: FrameKey = key(link.transmitKey, isEncrypting: true),
        (1...2).contains(openings.count)
      else { return nil }
      let sleeve = MeshForwardingState.Neighbour.Link(
        remote: link.remote, localPort: link.localPort, isWorking: true,
        frameLengthMax: Int(link.frameLengthMax), datagramLengthMax: Int(link.datagramLengthMax),
        mayFragment: link.mayFragment,
        security: LinkKeySet(
          suite: sealing.suite, sealing: sealing, openings: openings, renewedAt: now),
        lanes: link.remoteWorkerCount.map {
          LinkLanes(remoteWorkerCount: max(1, Int($0)), arePortsOpen: link.areLanePortsOpen)
        })
      var neighbour = MeshForwardingState.Neighbour(
        name: link.peer, connectionUID: 0, local: link.local, isEncrypted: true, fastdp: nil,
        sleeve: sleeve, chosen: .sleeve, finishesChecksums: link.finishesChecksums)
      (neighbour.isDistant, neighbour.outlivesDaemon) = (link.isDistant, true)
      return neighbour
    }
  }
}

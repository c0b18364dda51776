// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Inet
import Mesh
import Store
import Synchronization
import TestSupport
import Transport

@testable import Components
@testable import ControlPlane
@testable import MeshComponents

/// A fake mesh transport that records dials and delivers nothing.
final class RecordingTransport: MeshTransport {
  private let dialled = Mutex<[PeerHostnameCache.PendingDial]>([])

  var dials: [PeerHostnameCache.PendingDial] { dialled.withLock { $0 } }

  func dial(_ link: SessionIdentifier, _ remote: UnderlaySocketAddress) {
    dialled.withLock { $0.append(PeerHostnameCache.PendingDial(link: link, remote: remote)) }
  }
  func send(_ bytes: [UInt8], on link: SessionIdentifier) {}
  func consumed(_ count: Int, on link: SessionIdentifier) {}
  func close(_ link: SessionIdentifier) {}
  func stop() {}
}

extension Dispatcher {
  /// Starts a mesh on a dispatcher that was configured without one.
  func startMesh(
    with transport: RecordingTransport, targets: [String] = []
  ) throws(ControlPlaneError) {
    let name = PeerName(bits: 0x0200_0000_000A)
    var mesh = Configuration.Mesh(nickname: "h")
    mesh.name = name
    mesh.setPeers(targets)
    try openMesh(mesh, name: name, random: SeededGenerator(seed: testSeed())) { _ in transport }
    joinMesh(after: StoredPeerTargets(configured: [], wanted: []))
  }

  /// Returns the hostname lookups requested since the last call.
  func lookUps() -> [String] {
    takeEffects().flatMap { effect in
      if case .lookUp(let names) = effect { names } else { [String]() }
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Inet
import Sealing
import Synchronization
import TestSupport
import Testing
import Transport

@testable import Components
@testable import Mesh
@testable import MeshComponents

@Suite struct KeyRetirementTests {
  private final class Engine: IdleEngine {
    private let removals = Mutex(0)
    let usage = Mutex(KeyUsageCounters())
    func counts(ofKey place: UInt16) -> KeyUsageCounters { usage.withLock { $0 } }
    var removedCount: Int { removals.withLock { $0 } }
    func addKey(_ key: FrameKey) -> UInt16? { 1 }
    func removeKey(_ place: UInt16) { removals.withLock { $0 += 1 } }
  }

  private final class Session: MeshTransport {
    private let sent = Mutex<[[UInt8]]>([])
    func take() -> [[UInt8]] { sent.withLock { exchange(&$0, with: []) } }
    func send(_ bytes: [UInt8], on link: SessionIdentifier) { sent.withLock { $0.append(bytes) } }
    func dial(_ link: SessionIdentifier, _ remote: UnderlaySocketAddress) {}
    func consumed(_ count: Int, on link: SessionIdentifier) {}
    func close(_ link: SessionIdentifier) {}
    func stop() {}
  }

  private let clock = FakeClock()

  private func host(_ number: UInt64, _ session: Session, _ engine: Engine) -> MeshController {
    var mesh = Configuration.Mesh(nickname: "host")
    mesh.name = PeerName(bits: number)
    mesh.password = Password(Array("a long enough password".utf8))
    return MeshController(
      mesh, name: PeerName(bits: number), vxlanPort: 4789, copiesDSCP: false,
      facts: UnderlayProperties(overlayMTU: 1376), channels: [], transport: session,
      random: SeededGenerator(seed: testSeed(number)), Dependencies(engine: engine, clock: clock))
  }

  @Test func aRetiredKeyIsNotInstalledAgain() throws {
    let secret = try #require(SessionKey(bytes: Array(repeating: 1, count: 32)))
    let key = FrameKey(secretbox: secret, isSenderOutbound: true, isEncrypting: true)
    let keys = MeshForwardingState.EndToEnd(isRequired: true, sealing: key, openings: [])
    var installer = LinkKeyInstaller(Dependencies(engine: Engine()))
    let counts = [keys, nil, keys].map {
      installer.track([], endToEnd: $0.map { [PeerName(bits: 1): $0] } ?? [:])
      return installer.numbers.count
    }
    #expect(counts == [1, 0, 0])
  }

  private func receiveKey(_ suite: CipherSuite = .aes256gcm) throws -> FrameKey {
    let secret = try #require(SessionKey(bytes: Array(repeating: 1, count: 32)))
    return FrameKey(
      suite, layout: .sleeve, isEncrypting: false, identifier: 1, from: secret, nonce: [1], info: []
    )
  }

  @Test func aGCMKeyIsRenewedWithinTheLimitOfTLS() throws {
    func isDue(_ suite: CipherSuite, sent: UInt64, arrived: UInt64) throws -> Bool {
      let (engine, key) = (Engine(), try receiveKey(suite))
      var installer = LinkKeyInstaller(Dependencies(engine: engine))
      installer.track(
        [], endToEnd: [PeerName(bits: 1): .init(isRequired: true, sealing: nil, openings: [key])])
      engine.usage.withLock {
        $0.newestNumber = sent
        $0.opened = arrived
        $0.openedBytes = arrived * 8192
      }
      return installer.needsRekey(key)
    }
    // 2^25 packets of 8 KiB are 2^38 bytes.
    let limit: UInt64 = 1 << 25
    #expect(try !isDue(.aes256gcm, sent: limit, arrived: limit))
    #expect(try isDue(.aes256gcm, sent: limit + 1, arrived: limit + 1))
    #expect(try isDue(.aes256gcm, sent: limit, arrived: 1), "lost packets were encrypted too")
    #expect(try !isDue(.chacha20poly1305, sent: limit * 100, arrived: limit * 100))
    #expect(try isDue(.chacha20poly1305, sent: 1 << 45, arrived: 1))
  }

  @Test func aPeersBytesOutlastItsKeysButNotThePeer() throws {
    let (engine, peer) = (Engine(), PeerName(bits: 1))
    engine.usage.withLock { $0.openedBytes = 1000 }
    var installer = LinkKeyInstaller(Dependencies(engine: engine))
    for generation in UInt64(1)...3 {
      let keys = MeshForwardingState.EndToEnd(
        isRequired: true, sealing: nil, openings: [try receiveKey()])
      installer.track([], endToEnd: [peer: keys])
      _ = installer.readers(published: generation, oldest: generation, at: clock.now)
      #expect(installer.transfers[peer]?.openedBytes == generation * 1000)
    }
    installer.track([])
    _ = installer.readers(published: 4, oldest: 4, at: clock.now)
    installer.track([])
    #expect(installer.transfers.isEmpty)
  }

  @Test func keyIsZeroedOnlyWhenEveryWorkerHasASnapshotWithoutIt() throws {
    let (fromA, fromB, engine) = (Session(), Session(), Engine())
    let (a, b) = (host(1, fromA, engine), host(2, fromB, Engine()))
    let atA = try #require(UnderlaySocketAddress("192.0.2.1:6783"))
    let atB = try #require(UnderlaySocketAddress("192.0.2.2:6783"))
    let (dialed, accepted) = (SessionIdentifier(1), SessionIdentifier(1 << 63 | 1))
    var outbox = EventOutbox()
    a.connect(["192.0.2.2"], isReplacing: false, at: clock.now, &outbox)
    a.handle(.mesh(.dialed(dialed, remote: atB, local: atA)), at: clock.now, &outbox)
    b.handle(.mesh(.accepted(accepted, remote: atA, local: atB)), at: clock.now, &outbox)
    for _ in 0..<8 {
      for one in fromA.take() { b.handle(.mesh(.received(accepted, one)), at: clock.now, &outbox) }
      for one in fromB.take() { a.handle(.mesh(.received(dialed, one)), at: clock.now, &outbox) }
    }
    a.tablesPublished()

    a.handle(.mesh(.closed(dialed, reason: "reset")), at: clock.now, &outbox)
    a.handle(.readers(published: 1, oldest: 1), at: clock.now, &outbox)
    a.tablesPublished()
    a.handle(.readers(published: 2, oldest: 1), at: clock.now, &outbox)
    #expect(engine.removedCount == 0)
    a.handle(.readers(published: 2, oldest: 2), at: clock.now, &outbox)
    #expect(engine.removedCount > 0)
  }
}

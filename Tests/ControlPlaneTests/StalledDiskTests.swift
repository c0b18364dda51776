// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import Foundation
import Inet
import Presence
import Store
import Synchronization
import TestSupport
import Testing
import Waiting

@testable import Components
@testable import Membership
@testable import Mesh
@testable import MeshComponents

@Suite struct StalledDiskTests {
  private struct Engine: IdleEngine {}

  /// The first host of a cluster, whose key files are written only by `completeWrites`.
  private final class Host {
    let path = "/dev/shm/weft-stalled-\(uniqueNumber())"
    let clock = FakeClock()
    var random = SeededGenerator(seed: testSeed())
    let root: RootKey
    let enrolment: Enrolment
    let directory: KeyDirectory
    let members: MembershipController
    var writes: [KeyFileWrite] = []
    var sent: [RosterMessage] = []
    var presence = PresenceTable()

    init() throws {
      var random = SeededGenerator(seed: testSeed() + 1)
      root = RootKey(settings: ClusterSettings(), random: &random)
      let token = root.invite(Ticket.Terms(isFounding: true), random: &random)
      try PrivateFile("\(path)/token").write(Array(token.text.utf8))
      var options = ControlPlaneOptions.plain
      options.config.mesh.keysDirectory = path
      options.config.mesh.tokenFile = "\(path)/token"
      directory = try #require(KeyDirectory(options.config.mesh))
      enrolment = try directory.open(name: PeerName(bits: 1), nickname: "h1", random: &random)
      options.enrolment = enrolment
      members = MembershipController(
        options, name: PeerName(bits: 1), random: random,
        Dependencies(engine: Engine(), clock: clock))
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func run(_ body: (inout EventOutbox) throws -> Void) rethrows {
      var outbox = EventOutbox()
      try body(&outbox)
      while let message = outbox.next() {
        switch message {
        case .effect(.writeKeyFiles(let write)): writes.append(write)
        case .peers(.sendGossip(_, let bytes, _)):
          if let content = try? RosterMessage(bytes: bytes) { sent.append(content) }
        case .presence(let input):
          guard let change = presence.apply(input, at: clock.now.time) else { break }
          members.handle(.presence(change), at: clock.now, &outbox)
        default: break
        }
      }
    }

    func handle(_ event: Event) { run { members.handle(event, at: clock.now, &$0) } }

    func completeWrites() {
      while !writes.isEmpty {
        let outcome = writes.removeFirst().run()
        run { members.finish(outcome, &$0) }
      }
    }

    func applicant(_ number: UInt64, with token: Token? = nil) throws -> Enrolment {
      Enrolment(
        token: token ?? root.invite(Ticket.Terms(), random: &random), name: PeerName(bits: number),
        nickname: "h\(number)", keys: try HostKeys(file: HostKeys.generate(random: &random)))
    }

    func credential(of other: Enrolment) -> PeerCredential {
      PeerCredential(
        name: other.host.name, key: other.host.handshakeKey,
        credential: other.credential(lengthMax: 8192))
    }

    func meet(_ other: Enrolment) {
      handle(.authentication(.accepted(credential(of: other))))
      run { $0.send(.presence(.found([other.host.name]))) }
    }

    func refuses(_ other: Enrolment) -> Bool {
      members.identity?.judge.refusal(of: credential(of: other), on: .handshake) != nil
    }

    func stored() throws -> Roster {
      try directory.open(name: PeerName(bits: 1), nickname: "h1", random: &random).roster
    }

    /// The roster of a host that has heard all gossip.
    var announced: Roster {
      var roster = enrolment.roster
      for case .records(let bundle) in sent { _ = roster.merge(bundle.records) }
      return roster
    }

    func remove(_ other: Enrolment) throws {
      let records = root.remove([other.host], from: try stored()).records
      try run {
        try members.publish(RecordBundle(cluster: root.cluster, records: records).bytes, &$0)
      }
    }

    var isReported: Bool {
      members.problems.contains { $0.code == .keysNotStored }
    }
  }

  @Test func anAdmissionIsAnnouncedOnlyOnceItIsOnDisk() throws {
    let host = try Host()
    let token = host.root.invite(Ticket.Terms(), random: &host.random)
    let newcomer = try host.applicant(2, with: token)
    host.meet(newcomer)
    host.handle(.stateWanted(RosterGossip.channel, by: .everybody))
    #expect(try !host.stored().isMember(newcomer.host))
    #expect(!host.sent.isEmpty && !host.announced.isMember(newcomer.host))
    #expect(host.refuses(try host.applicant(3, with: token)))
    host.completeWrites()
    #expect(try host.stored().isMember(newcomer.host))
    #expect(host.announced.isMember(newcomer.host))
  }

  @Test(arguments: [false, true]) func aRemovalWaitsForItsWriteButNotForAStall(stalls: Bool) throws
  {
    let host = try Host()
    let other = try host.applicant(2)
    host.meet(other)
    host.completeWrites()
    try host.remove(other)
    #expect(host.members.isSaving && !host.refuses(other) && host.announced.isMember(other.host))
    if stalls {
      for _ in 0...10 { host.handle(.second) }
      #expect(host.isReported && !host.members.isSaving)
      #expect(throws: ControlPlaneError.self) { try host.members.checkIsSaved() }
    } else {
      // A stop completes only the writes that were ordered.
      _ = host.writes[0].run()
      #expect(try !host.stored().isMember(other.host))
      host.completeWrites()
    }
    #expect(host.refuses(other) && !host.announced.isMember(other.host))
    host.completeWrites()
    try host.members.checkIsSaved()
    #expect(try !host.stored().isMember(other.host))
  }

  @Test func aPollIsAnsweredOnceTheRosterIsOnDisk() throws {
    let host = try Host()
    let other = try host.applicant(2)
    func answerCount() -> Int { host.sent.count { if case .summary = $0 { true } else { false } } }
    host.meet(other)
    let poll = GossipMessage(
      RosterMessage.poll.bytes, on: RosterGossip.channel, by: .gossip, source: other.host.name,
      neighbour: other.host.name)
    for _ in 0..<3 { host.handle(.gossipDelivered(poll)) }
    #expect(answerCount() == 0)
    host.completeWrites()
    #expect(answerCount() == 1)
  }

  @Test func aFailedWriteIsReportedAndRepeated() throws {
    let host = try Host()
    let newcomer = try host.applicant(2)
    try FileManager.default.moveItem(atPath: host.path, toPath: host.path + "-away")
    try Data().write(to: URL(filePath: host.path))
    host.meet(newcomer)
    host.completeWrites()
    #expect(host.isReported && host.announced.isMember(newcomer.host))
    try FileManager.default.removeItem(atPath: host.path)
    try FileManager.default.moveItem(atPath: host.path + "-away", toPath: host.path)
    host.handle(.second)
    host.completeWrites()
    #expect(!host.isReported)
    #expect(try host.stored().isMember(newcomer.host))
  }

  @Test func theWritesOfAStallMergeIntoOneThatAStopAwaits() async throws {
    let host = try Host()
    let disk = DispatchQueue(label: "stalled")
    let files = KeyFileQueue(queue: disk)
    let versions = Mutex<[Int]>([])
    for number in 2...6 as ClosedRange<UInt64> { host.meet(try host.applicant(number)) }
    disk.suspend()
    for write in host.writes {
      files.write(write) { outcome in versions.withLock { $0.append(outcome.version) } }
    }
    disk.resume()
    #expect(await files.drain())
    #expect(versions.withLock { $0 } == [5])
    #expect(try host.stored().members.count == 6)
  }

  @Test func aBlockedCallFailsItsSuccessorsWithoutRunningThem() {
    let caller = BoundedCaller(milliseconds: 50)
    let disk = DispatchSemaphore(value: 0)
    let runCount = Mutex(0)
    #expect(caller.call { disk.wait(timeout: .now() + 60) } == nil)
    for _ in 0..<100 { _ = caller.call { runCount.withLock { $0 += 1 } } }
    disk.signal()
    let end = ContinuousClock.now + .seconds(30)
    while caller.call({ 7 }) != 7, ContinuousClock.now < end { usleep(1000) }
    #expect(ContinuousClock.now < end && runCount.withLock { $0 } == 0)
  }
}

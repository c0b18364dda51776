// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import FoundationEssentials
import Inet
import Routing
import SimulatedPorts
import TestSupport
import Testing

/// Tests service load balancing and NAT. Whole frames are compared, which covers checksums.
struct FrontendTests {
  private typealias Bed = FilterBed
  private let bed: FilterBed
  private let client: FilterBed.End = (1, 999)
  private let front: FilterBed.End = (FilterBed.service, 80)
  private let replica: FilterBed.End = (2, 8080)

  init() throws {
    bed = try FilterBed()
    bed.serve([2: 1])
  }

  /// The batch shares one destination MAC address before translation, but not afterwards.
  @Test func oneConversationWithAFrontendReachesEachReplica() throws {
    bed.serve([2: 1, 3: 1])
    for number in 0..<UInt16(60) {
      #expect(bed.bridge.ports[port(1)]?.arrive(Bed.frame((1, 2000 + number), front)) == true)
    }
    bed.bridge.worker.runIteration(times: 1)
    let left = bed.bridge.drain()
    #expect(Set(left.keys) == [port(2), port(3)] && left.values.joined().count == 60)
    for (port, frames) in left { #expect(frames.allSatisfy { $0[33] == port.number }) }
  }

  @Test(arguments: [nil, 0x10] as [UInt8?]) func bothDirectionsAreTranslated(flags: UInt8?) throws {
    bed.filter(1, ingress: [Bed.rest], egress: [Bed.admit(2, to: 8080), Bed.rest])
    for _ in 0..<2 {
      #expect(
        try bed.send(Bed.frame(client, front, flags)) == [2: Bed.frame(client, replica, flags)])
      let answer = Bed.frame(front, client, flags, via: 2)
      #expect(try bed.send(Bed.frame(replica, client, flags)) == [1: answer])
    }
    bed.serve([3: 1])
    #expect(try bed.send(Bed.frame((1, 5), front, flags)).isEmpty)
  }

  /// After a move from Weave Net, the client of a download sends nothing until data arrives.
  @Test func aConnectionThatKubeProxyTranslatedContinuesWithAReply() throws {
    let key = ConnectionKey(local: Bed.socket(client), remote: Bed.socket(front), transport: 6)
    var existing = ExistingConnection(key, isOpenedHere: true)
    existing.replica = Bed.socket(replica)
    let tracker = bed.bridge.model.tracker
    tracker.setContainer(Bed.identity(1), of: port(1))
    tracker.adopt([existing], at: port(1))
    bed.filter(1, ingress: [Bed.rest])
    let answer = Bed.frame(front, client, 0x10, via: 2)
    #expect(try bed.send(Bed.frame(replica, client, 0x10)) == [1: answer])
    #expect(try bed.send(Bed.frame(client, front, 0x10)) == [2: Bed.frame(client, replica, 0x10)])
  }

  @Test func onePortOfAClientReachesOneReplicaInThreeWays() throws {
    let targets = [front, (Bed.service + 1, 80), replica]
    let arrived = try targets.map { try #require(bed.send(Bed.frame(client, $0, 2))[2]) }
    let ports = arrived.map { UInt16($0[34]) << 8 | UInt16($0[35]) }
    #expect(Set(ports).count == 3)
    for (target, port) in zip(targets, ports) {
      let answer = Bed.frame(target, client, 0x12, via: 2)
      #expect(try bed.send(Bed.frame(replica, (1, port), 0x12)) == [1: answer])
    }
  }

  @Test func aFormerReplicaIsReachedDirectlyBesideItsLastStream() throws {
    try bed.send(Bed.frame(client, front, 2))
    bed.serve([3: 1])
    let arrived = try #require(bed.send(Bed.frame(client, replica, 2))[2])
    #expect(Array(arrived[34...35]) != octets(client.port))
  }

  @Test func aStreamThatARouterTranslatesIsLeftToIt() throws {
    let frame = octets(stationMAC(4).bits, 6) + Bed.frame(client, front, 0x10)[6...]
    #expect(try bed.send(frame) == [4: frame])
  }

  @Test func anUnfinishedChecksumOfAnAnswerIsFinished() throws {
    try bed.send(Bed.frame(client, front))
    var answer = Bed.frame(replica, client, via: 9)
    answer[40...41] = octets(~internetChecksum(answer[26..<34] + [0, 17, 0, 16]))[...]
    let sent = try bed.bridge.pass(outer(from: 0, answer), into: MemorySwitch.underlay)
    #expect(sent == [port(1): [Bed.frame(front, client, via: 9)]])
  }

  @Test func clientKeepsItsReplicaUntilThatLeavesOrTheTimeIsOver() throws {
    var number: UInt16 = 2000
    func receivers(pausing seconds: Int32) throws -> Set<Int> {
      try (0..<6).reduce(into: []) { found, _ in
        number += 1
        bed.wait(seconds)
        found.formUnion(try bed.send(Bed.frame((1, number), front, 2)).keys)
      }
    }
    bed.serve([2: 1], affinity: 600)
    #expect(try receivers(pausing: 0) == [2])
    bed.serve([2: 1, 3: 1, 4: 1], affinity: 500)
    #expect(try receivers(pausing: 499) == [2])
    #expect(try receivers(pausing: 500) == [2, 3, 4])
    bed.serve([0: 1], affinity: 500)
    #expect(try receivers(pausing: 0) == [0])
  }

  @Test func affinityLeadsNoNewConnectionToAReplicaWithoutWeight() throws {
    bed.serve([2: 1, 3: 0], affinity: 600)
    #expect(try bed.send(Bed.frame(client, front)).map(\.key) == [2])
    bed.serve([2: 0, 3: 1], affinity: 600)
    #expect(try bed.send(Bed.frame((1, 5), front)).map(\.key) == [3])
    bed.serve([2: 1, 3: 0], affinity: 600)
    #expect(try bed.send(Bed.frame((1, 6), front)).map(\.key) == [2])
    #expect(try bed.send(Bed.frame((1, 5), front)).map(\.key) == [3])
  }

  @Test(arguments: [.random, .clientHash] as [Frontend.Algorithm])
  func aFrontendForSomeClientsIsNoneForOthers(choice: Frontend.Algorithm) throws {
    func served(_ clients: IPv4Prefix...) throws -> [Int] {
      bed.serve([2: 1, 4: 1], choice, affinity: 9, clients: clients)
      return try [0, 1, 3].filter {
        try [[2], [4]].contains(bed.send(Bed.frame(($0, 7), front)).map(\.key))
      }
    }
    func around(_ station: Int, _ length: UInt8) -> IPv4Prefix {
      IPv4Prefix(Bed.socket((station, 0)).address, clamping: length)
    }
    #expect(try served(around(1, 32)) == [1])
    #expect(try served(around(3, 32), around(0, 32), read("255.0.0.0/8")) == [0, 3])
    #expect(try served(around(1, 32), around(0, 32), read("0.0.0.0/8")) == [0, 1])
    #expect(try served(around(1, 32), around(1, 16)) == [0, 1, 3])
    #expect(try served(read("203.0.113.0/24")) == [])
  }

  @Test func aReplicaReachesItself() throws {
    let seen: Bed.End = (Bed.service, 999)
    #expect(try bed.send(Bed.frame((2, 999), front, 2)) == [2: Bed.frame(seen, replica, 2)])
    #expect(try bed.send(Bed.frame(replica, seen, 0x12)) == [2: Bed.frame(front, (2, 999), 0x12)])
  }

  @Test func whenAReplicaLeavesOnlyItsStreamsStay() throws {
    let frames = [0x10, nil].map { Bed.frame(client, front, $0) } + [Bed.frame((1, 5), front, 2)]
    func receivers() throws -> [Int] { try frames.flatMap { try bed.send($0).keys } }
    #expect(try receivers() == [2, 2, 2])
    bed.serve([2: 0, 3: 1])
    #expect(try receivers() == [2, 2, 3])
    bed.serve([3: 1])
    #expect(try receivers() == [2, 3, 3])
  }

  @Test func aLateSYNDoesNotMoveAConnectionFromAReplicaWithoutWeight() throws {
    try bed.send(Bed.frame(client, front, 2))
    try bed.send(Bed.frame(replica, client, 0x12))
    bed.serve([2: 0, 3: 1])
    #expect(try [2, 0x10].flatMap { try bed.send(Bed.frame(client, front, $0)).keys } == [2, 2])
  }

  @Test func errorsAndFragmentsAreTranslated() throws {
    func pieces(_ to: Bed.End) -> [[UInt8]] {
      Bed.builder(1, to.station).fragments(
        size: 64, sourcePort: client.port, destinationPort: to.port, payload: Array(0..<200))
    }
    #expect(try pieces(front).map { try bed.send($0)[2] } == pieces(replica))
    let error = Bed.error(Bed.builder(2, 1), about: Bed.frame(client, replica))
    let told = Bed.error(Bed.builder(Bed.service, 1, via: 2), about: Bed.frame(client, front))
    #expect(try bed.send(error) == [1: told])
  }

  @Test func aClientIsToldWhatFitsInTheFrontendsName() throws {
    try bed.bridge.stop(port(2))
    try bed.bridge.start(port(2), kind: .station, frameLengthMax: 700)
    bed.bridge.learn(2, at: behind(port: 2))
    var builder = Bed.builder(1, Bed.service)
    builder.dontFragment = true
    let long = builder.udp(
      sourcePort: 9, destinationPort: 80, payload: Array(repeating: 1, count: 900))
    let told = try #require(bed.send(long)[1])
    #expect(told[34...35] == [3, 4] && told[42..<66] == long[14..<38])
    #expect(internetChecksum(Array(told[34...])) == 0)
  }

  @Test func theAddressAnswersARPAndRefusesOtherPorts() throws {
    let sent = try bed.send(Bed.builder(1, Bed.service).arpRequest())
    let answer = [0, 2] + octets(FilterTables.frontendMAC.bits, 6) + [10, 32, 0, 100]
    #expect(sent.mapValues { Array($0[20..<32]) } == [1: answer])
    let told = try bed.send(Bed.frame(client, (Bed.service, 81), 2))
    #expect(told.mapValues { $0[34...35] } == [1: [3, 3]])
  }

  @Test func aSuccessorGoesOnWithTheConnections() throws {
    let file = URL.temporaryDirectory.appending(path: "weft-connections-\(UUID())")
    defer { try? FileManager.default.removeItem(at: file) }
    for weights in [[2: 1], [3: 1]] as [[Int: UInt16]] {
      let bed = try FilterBed(keepingConnectionsIn: .file(file.path))
      bed.serve(weights)
      #expect(try bed.send(Bed.frame(client, front, 0x10))[2] != nil)
    }
  }

  /// Returns the replica chosen for each of a million flows: 1,000 clients with 1,000 ports each.
  private func choices(_ weights: [Int: UInt16], _ choice: Frontend.Algorithm) -> [Int] {
    bed.serve(weights, choice)
    let (tables, remote) = (bed.tables, Bed.socket(front))
    let frontend = tables.target(remote, transport: 6)
    return (0..<1_000_000).map { flow in
      let local = Bed.socket((1000 + flow / 1000, UInt16(32_768 + flow % 1000)))
      let key = ConnectionKey(local: local, remote: remote, transport: 6)
      return Int((tables.replica(of: frontend, for: key)?.mac.bits ?? 0) & 0xFF)
    }
  }

  private let sixteen = Dictionary(uniqueKeysWithValues: (1...16).map { ($0, UInt16($0 % 4 + 1)) })

  @Test(arguments: [.roundRobin, .random, .connectionHash] as [Frontend.Algorithm])
  func aMillionFlowsGoByWeights(choice: Frontend.Algorithm) {
    var counts = [Double](repeating: 0, count: 17)
    for station in choices(sixteen, choice) { counts[station] += 1 }
    let worst = sixteen.map { abs(counts[$0.key] / Double($0.value) / 25_000 - 1) }.max() ?? 1
    print("\(choice): the largest share off its weight by \(worst * 100) %")
    #expect(worst < 0.05)
  }

  @Test func whenAReplicaDiesTheOthersKeepTheirHashes() {
    let before = choices(sixteen, .connectionHash)
    let after = choices(sixteen.filter { $0.key != 7 }, .connectionHash)
    let moved = zip(before, after).count { $0 != 7 && $0 != $1 }
    print("\(moved) flows of the others have moved")
    #expect(!after.contains(7) && moved * 50 < before.count { $0 != 7 })
  }

  @Test func withAffinityAClientHasOneReplica() throws {
    bed.serve([2: 1, 3: 1, 4: 1], .clientHash)
    #expect(try Set((1...30).flatMap { try bed.send(Bed.frame((1, $0), front)).keys }).count == 1)
  }
}

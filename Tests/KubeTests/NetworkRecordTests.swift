// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import IPAMAPI
import Inet
import KubernetesAPI
import TestSupport
import Testing

@testable import weft_kube

private final class FakeRegistry: NetworkRegistry {
  var stored = VersionedRecord(record: nil, version: "0")
  var objects: [String: ClusterNode]
  var running: Set<String> = []
  /// Runs once, just before the next write.
  var beforeWrite: (() -> Void)?

  init(_ names: String...) {
    objects = Dictionary(uniqueKeysWithValues: names.map { ($0, ClusterNode(name: $0)) })
  }

  func record() -> VersionedRecord { stored }
  func nodes() -> [String: ClusterNode] { objects }
  func setMark(_ mark: NetworkMark?, of node: String) { objects[node]?.mark = mark }
  func nodesWithRouter() -> Set<String> { running }

  func write(_ record: NetworkRecord, ifAt version: String) -> Bool {
    exchange(&beforeWrite, with: nil)?()
    guard version == stored.version else { return false }
    if record != stored.record { stored = VersionedRecord(record: record, version: version + "+") }
    return true
  }

  /// Returns the range, in a cluster with the Service range of k3s.
  @discardableResult
  func enter(_ node: String, range: String? = nil, votes: Bool = false) -> String? {
    let entry = NetworkEntry(
      node: node, wantedRange: range.map { read($0) }, votes: votes,
      chooser: RangeChooser(serviceRanges: [read("10.43.0.0/16")]))
    guard case .entered(let range, _) = try? entry.run(in: self) else { return nil }
    return "\(range)"
  }

  /// Returns the step of a node without a ring that has reached `peers` for some seconds.
  func step(
    of node: String, reaching peers: [String] = [], for seconds: Int = 0, votes: Bool = false
  ) -> NetworkFounder.Step? {
    let cluster = NodePeerMapping(identity: "one")
    var founder = NetworkFounder(of: cluster, seenFrom: node, votes: votes)
    var seen = NetworkFounder.Observation(
      range: objects[node]?.mark?.range ?? RangeChooser.defaultRange, phase: .off,
      peers: Set(peers.map { cluster.peer(of: $0).name }))
    let start: ContinuousClock.Instant = .now
    _ = try? founder.advance(seen, among: objects, in: self, at: start)
    seen.phase = .idle
    return try? founder.advance(seen, among: objects, in: self, at: start + .seconds(seconds))
  }
}

@Suite struct NetworkRecordTests {
  private let registry = FakeRegistry("a", "b", "c")

  @Test func firstNodeDividesAloneAndTheOthersWaitForIt() {
    #expect(registry.enter("a") == "10.48.0.0/12")
    #expect(registry.enter("b") == "10.48.0.0/12")
    #expect(registry.step(of: "a") == .divide)
    #expect(registry.step(of: "b", reaching: ["a"], for: 100) == .wait(for: ["a"]))
  }

  @Test(arguments: [false, true])
  func onlyOneOfTwoRivalsDivides(wasDivided: Bool) {
    registry.enter("a")
    registry.enter("b")
    registry.stored.record?.isDivided = wasDivided
    // b has listed the nodes before a marked itself.
    var rival: Bool?
    let seenByRival = registry.stored
    var wanted = seenByRival.record
    wanted?.isDivided = true
    registry.beforeWrite = { rival = wanted.flatMap { try? registry.replace(seenByRival, by: $0) } }
    #expect(registry.step(of: "a", reaching: ["b"], for: 10) == .nothing)
    #expect(rival == true)
  }

  @Test func lostRingIsReplacedOnlyAfterEveryMarkedNodeHasHadTimeToSendIt() {
    for node in ["a", "b", "c"] { registry.enter(node) }
    #expect(registry.step(of: "a") == .divide)
    registry.objects["a"] = nil
    #expect(registry.step(of: "b", for: 100) == .wait(for: ["c"]))
    #expect(registry.step(of: "b", reaching: ["c"], for: 9) == .wait(for: ["c"]))
    #expect(registry.step(of: "b", reaching: ["c"], for: 10) == .divide)
  }

  @Test func recordWithoutMarkedNodesIsTakenOver() {
    registry.enter("a")
    #expect(registry.step(of: "a") == .divide)
    registry.objects["a"] = nil
    registry.enter("b")
    registry.enter("c")
    #expect(registry.step(of: "b") == .divide)
  }

  @Test(arguments: [false, true])
  func clusterWithOlderRoutersOnlyGetsTheRecord(isShownByPod: Bool) {
    if isShownByPod { registry.running = ["a"] } else { registry.objects["a"]?.showsRouter = true }
    #expect(registry.enter("c") == "10.32.0.0/12")
    #expect(registry.step(of: "c", for: 100) == .wait(for: ["a"]))
    registry.enter("a")
    #expect(registry.objects["a"]?.mark?.description == "10.32.0.0/12 joined")
  }

  @Test func withOtherPeersTheVoteAndTheDefaultRangeStay() {
    #expect(registry.enter("a", votes: true) == "10.32.0.0/12")
    #expect(registry.step(of: "a", for: 100, votes: true) == .nothing)
  }

  @Test func emptiedRecordIsRestoredFromTheMarks() {
    registry.enter("a", range: "10.200.0.0/16")
    registry.stored.record = nil
    #expect(registry.enter("b") == "10.200.0.0/16")
    #expect(registry.stored.record?.isDivided == true)
  }

  @Test func newRangeIsDividedBesideNodesThatStillHaveTheOldOne() {
    for node in ["a", "b", "c"] { registry.enter(node) }
    #expect(registry.step(of: "a") == .divide)
    registry.enter("b", range: "10.200.0.0/16")
    #expect(registry.step(of: "b") == .divide)
    #expect(registry.stored.record?.data["former-ranges"] == "10.48.0.0/12")
    registry.objects["a"] = nil
    #expect(registry.step(of: "c") == nil)
  }

  @Test func mistakenRangeIsUndoneByRemovingTheSetting() {
    for node in ["a", "b"] { registry.enter(node) }
    #expect(registry.step(of: "a") == .divide)
    registry.enter("b", range: "10.200.0.0/16")
    #expect(registry.step(of: "b") == .divide)
    #expect(registry.enter("b") == "10.48.0.0/12")
    #expect(registry.stored.record?.data["former-ranges"] == "10.200.0.0/16")
  }

  @Test func upgradeWithAnotherRangeLeavesTheDefaultOne() {
    registry.running = ["a"]
    registry.enter("a", range: "10.42.0.0/16")
    #expect(registry.stored.record?.data["former-ranges"] == "10.32.0.0/12")
  }

  @Test func newRangeWithinTheServiceRangeIsRefused() {
    #expect(registry.enter("a", range: "10.43.0.0/17") == nil)
    #expect(registry.stored.record == nil && registry.objects["a"]?.mark == nil)
  }

  @Test func storedFormatsNeverChange() throws {
    let data = [
      "range": "10.8.0.0/16", "divided": "true", "generation": "7",
      "former-ranges": "10.32.0.0/12,10.9.0.0/16", "encryption": "starting",
      "weave-password": "true",
    ]
    #expect(try NetworkRecord(data: data)?.data == data)
    #expect(throws: KubeError.self) { try NetworkRecord(data: ["range": "10.8.0.1"]) }
    #expect(NetworkMark("10.8.0.0/16 waiting later")?.description == "10.8.0.0/16 waiting")
  }

  @Test(arguments: [
    (#""annotations":{"weft.network":"damaged"}"#, "RouteCreated", true),
    (#""uid":"1""#, "WeaveIsUp", true), (#""uid":"1""#, "WeftIsStopped", true),
    (#""uid":"1""#, "FlannelIsUp", false),
    (#""annotations":{"weft.network":"10.8.0.0/16 joined"}"#, "WeftIsUp", false),
  ])
  func nodeShowsARouterWithoutAMark(_ metadata: String, _ reason: String, _ shows: Bool) throws {
    let json = """
      {"metadata":{"name":"a",\(metadata)},
       "status":{"conditions":[{"type":"NetworkUnavailable","reason":"\(reason)"}]}}
      """
    #expect(
      try KubernetesClient.decode(ClusterNode.self, Data(json.utf8)).hasUnmarkedRouter == shows)
  }
}

@Suite struct RangeChooserTests {
  @Test(arguments: [
    ("10.96.0.1", "192.0.2.0/24", "192.0.2.1", "10.32.0.0/12"),
    ("10.43.0.1", "192.0.2.0/24", "192.0.2.1", "10.48.0.0/12"),
    ("10.32.0.1", "10.50.0.0/24", "10.70.0.1", "10.80.0.0/12"),
    ("10.96.0.1", "10.0.0.0/8", "10.1.0.1", "172.28.0.0/14"),
  ])
  func rangeAvoidsServicesRoutesAndNodes(
    _ clusterIP: String, _ route: String, _ address: String, _ range: String
  ) {
    var node = ClusterNode(name: "a")
    node.facts.addresses = [read(address)]
    let chooser = RangeChooser(firstClusterIP: IPv4Address(clusterIP), routes: [read(route)])
    #expect("\(chooser.range(for: [node]))" == range)
  }

  @Test(arguments: [
    ("10.43.0.1", "10.32.0.0/12", ["10.43.0.0/16"]),
    ("10.32.0.1", "10.32.0.0/16", ["10.32.0.0/17"]),
    ("10.32.5.1", "10.32.0.0/12", ["10.32.5.0/24"]), ("10.96.0.1", "10.32.0.0/12", []),
  ])
  func serviceRangeOfUnknownSizeIsExcluded(_ clusterIP: String, _ range: String, _ parts: [String])
  {
    let chooser = RangeChooser(firstClusterIP: IPv4Address(clusterIP))
    #expect(chooser.exclusions(from: read(range)).map(\.description) == parts)
  }

  @Test func routesAreReadWithoutTheDefaultAndWeftsOwn() {
    let table = """
      Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
      eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0
      weft0\t0000200A\t00000000\t0001\t0\t0\t0\t0000F0FF\t0\t0\t0
      eth0\t000200C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
      """
    #expect(RangeChooser.routes(in: table).map(\.description) == ["192.0.2.0/24"])
  }
}

@Suite struct ClusterCredentialsTests {
  @Test(arguments: [false, true])
  func onlyTheFilesOfAnotherClusterAreSetAside(isOfEarlierVersion: Bool) throws {
    let files = FileManager.default
    let folder = files.temporaryDirectory.appending(path: "weft-\(UUID())").path
    try files.createDirectory(atPath: "\(folder)/keys", withIntermediateDirectories: true)
    defer { try? files.removeItem(atPath: folder) }
    for name in ["keys/membership", "closed"] {
      try Data().write(to: URL(filePath: "\(folder)/\(name)"))
    }
    let credentials = ClusterCredentials(
      keysDirectory: "\(folder)/keys", closedMeshRecord: "\(folder)/closed",
      certifiedName: { _ in PeerName(bits: 2) })
    func contents() throws -> [String] { try files.subpathsOfDirectory(atPath: folder).sorted() }
    if !isOfEarlierVersion {
      for _ in 0..<2 { try credentials.bind(to: "one", as: PeerName(bits: 2)) }
      #expect(try contents() == ["closed", "keys", "keys/cluster-id", "keys/membership"])
    }
    try credentials.bind(to: "two", as: PeerName(bits: 4))
    #expect(
      try contents() == ["keys", "keys/cluster-id", "keys/reset-1", "keys/reset-1/membership"])
  }
}

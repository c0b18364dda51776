// SPDX-License-Identifier: Apache-2.0

import Components
import DNSComponents
import Foundation
import Inet
import Membership
import MeshAPI
import MeshComponents
import Store
import TestSupport
import Testing

@testable import ControlPlane
@testable import Mesh

@Suite struct LimitedWorldTests {
  private func play(
    _ run: HostWorldRun, isLimited: Bool = true, _ story: (LimitedCluster) throws -> Void
  ) {
    let cluster = LimitedCluster(seed: run.seed)
    do {
      try cluster.form(isLimited: isLimited)
      try story(cluster)
    } catch {
      cluster.world.fail("\(error)")
    }
    cluster.world.expectSound("LimitedWorldTests", run)
  }

  @Test(arguments: HostWorldRun.seeds(usually: 3, inSoak: 100))
  func anHonestHostRelaysAndUsesOnlyItsNetworks(run: HostWorldRun) {
    play(run) { cluster in
      try addContainerOfBothNetworks(to: cluster)
      try checkNames(in: cluster)
      try checkDockerContainer(in: cluster)
      let (all, proxy) = (cluster.containers, cluster.proxy)
      try cluster.check(
        all.allSatisfy { cluster.separates($0.closed, proxy) }, "a network is closed")
      try cluster.limit(to: [], on: cluster.cabin)
      cluster.world.pass(.seconds(2))
      try cluster.check(all.allSatisfy { cluster.separates($0.web, proxy) }, "web is taken away")
      try cluster.check(cluster.vps.lookUp("\(LimitedCluster.shown)0").isEmpty, "so are its names")
      try cluster.check(cluster.connectsMembers, "vps still relays")
      try cluster.limit(to: ["web"], on: cluster.home)
      try cluster.wait(3, "web is given back") { cluster.isForwarding }
      try cluster.removeVPS()
      cluster.world.pass(.seconds(2))
      for (member, own) in zip(cluster.members, all) {
        try cluster.check(cluster.separates(own.web, proxy), "host \(member.number) refuses vps")
        try cluster.check(member.enrolment?.grants.isEmpty == true, "the grant is gone")
        try cluster.check(member.lookUp("proxy.vps.weave.local").isEmpty, "its names are gone")
      }
      try cluster.checkSecrecy()
    }
  }

  /// Its address and its alias in the closed network are secrets.
  private func addContainerOfBothNetworks(to cluster: LimitedCluster) throws {
    let hidden: IPv4Prefix = read("10.41.0.50/24")
    try cluster.attach("both", in: LimitedCluster.web, on: cluster.home) {
      $0.furtherAddresses = [hidden]
    }
    try cluster.request(on: cluster.home) {
      _ = try $0.names?.add(
        "\(LimitedCluster.secret)-alias.weave.local", [hidden.address], for: "both",
        isCommon: false, &$1)
    }
    try cluster.wait(2, "vps sees the container") { cluster.hasSeen("label-both") }
  }

  private func checkDockerContainer(in cluster: LimitedCluster) throws {
    let address: IPv4Address = read("10.40.0.230")
    let new: Int = try cluster.attach(
      "docker", in: LimitedCluster.web, at: address, on: cluster.vps
    ) {
      $0.mac = MisbehavingHost.spareMAC
    }
    try cluster.wait(3, "a random MAC address works") {
      cluster.containers.allSatisfy { cluster.connects(new, $0.web) }
    }
  }

  private func checkNames(in cluster: LimitedCluster) throws {
    for member in cluster.members {
      let name: String = "new\(member.number)"
      try cluster.attach(name, in: LimitedCluster.web, on: member)
      try cluster.wait(2, "\(name) resolves everywhere") {
        cluster.world.machines.allSatisfy { $0.lookUp(name).count == 1 }
      }
      try cluster.wait(2, "the proxy resolves") {
        member.lookUp("proxy.vps.weave.local").count == 1
      }
      try cluster.check(member.lookUp("proxy").isEmpty, "the proxy has no short name")
    }
  }

  @Test(arguments: HostWorldRun.seeds(usually: 1, inSoak: 100))
  func aMemberThatHasLostItsFilesStillLimitsTheHost(run: HostWorldRun) {
    play(run) { cluster in
      cluster.world.kill(cluster.cabin, isDark: false)
      cluster.cabin.disk = SimulatedDisk()
      cluster.file(KeyFiles.limited, of: cluster.cabin).remove()
      try cluster.start(cluster.cabin)
      let host = try MisbehavingHost(cluster)
      try cluster.wait(30, "all hosts forward again") { cluster.isForwarding }
      host.sendFrames(count: 200)
      try cluster.checkConfinement()
      try cluster.checkSecrecy()
    }
  }

  @Test func malformedViewsAndExcessQueriesAreCounted() {
    play(HostWorldRun(seed: testSeed() << 2)) { cluster in
      func refusals(of payloads: [[UInt8]], on channel: MisbehavingHost.Channel) throws -> UInt64 {
        let before = try #require(cluster.home.mesh).context.counts.refusedMessages
        let (channel, home) = (GossipChannel(channel.rawValue), cluster.home.name)
        try cluster.request(on: cluster.vps) {
          for payload in payloads {
            $1.send(.peers(.sendGossip(channel, payload, to: .peer(home))))
          }
        }
        cluster.world.pass(.seconds(2))
        return try #require(cluster.home.mesh).context.counts.refusedMessages - before
      }
      let views: [[UInt8]] = [ViewPart.records, .names].map { [1, $0.rawValue, 9, 0xFF] }
      let ofViews = try refusals(of: views + [[1]], on: .views)
      let ofQueries = try refusals(of: Array(repeating: [0], count: 140), on: .limitedQueries)
      #expect(ofViews == 3)
      #expect(ofQueries == 12)
      #expect(cluster.isForwarding)
    }
  }

  /// These links never rest. `IdlePathTests` compares those that do.
  @Test func anIdleHomeSendsLittleMoreThanWithAFullRelay() {
    let counts: [Int] = [true, false].map { isLimited in
      var count: Int = 0
      play(HostWorldRun(seed: testSeed() << 2), isLimited: isLimited) { cluster in
        func total() -> Int { cluster.sentBytes.filter { $0.key[0] == 0 }.values.reduce(0, +) }
        cluster.world.pass(.seconds(40))
        let before: Int = total()
        cluster.world.pass(.seconds(120))
        count = total() - before
        try cluster.check(cluster.isForwarding, "all hosts still forward")
      }
      return count
    }
    if WorldRun.hasFigures { print("figure: idle bytes in 120 s, limited and full: \(counts)") }
    #expect(2 * counts[0] <= 3 * counts[1])
  }

  @Test(arguments: HostWorldRun.seeds(usually: 3, inSoak: 1000))
  func aMisbehavingHostChangesAndLearnsNothing(run: HostWorldRun) async {
    var inboxes: [AsyncStream<QueryInbox.Item>] = []
    play(run) { cluster in
      inboxes = cluster.members.compactMap { $0.daemon?.dispatcher.queries.items }
      cluster.world.pass(.seconds(3))
      let before: Set<String> = cluster.memberState
      let (host, claimsHighestVersion) = (try MisbehavingHost(cluster), run.seed % 16 == 4)
      if claimsHighestVersion { host.claimedVersion = .max }
      try misbehave(as: host, in: cluster, floods: run.seed % 16 == 2)
      cluster.world.kill(cluster.vps, isDark: false)
      // No daemon can supersede the highest version until the members have forgotten it.
      if claimsHighestVersion { cluster.world.pass(.seconds(70)) }
      try cluster.start(cluster.vps)
      try cluster.wait(90, "an honest daemon forwards again") { cluster.isForwarding }
      for _ in 0..<30 where cluster.memberState != before { cluster.world.pass(.seconds(1)) }
      let changed: [String] = cluster.memberState.symmetricDifference(before).sorted()
      try cluster.check(changed.isEmpty, "nothing differs: \(changed)")
      try cluster.checkSecrecy()
    }
    for inbox in inboxes {
      // Cancelling ends the stream after the items in its buffer.
      let reader = Task { await inbox.reduce(into: [QueryInbox.Item]()) { $0.append($1) } }
      reader.cancel()
      let items: [QueryInbox.Item] = await reader.value
      #expect(!items.isEmpty)
      for case .message(_, let peer) in items { Issue.record("a query counts as that of \(peer)") }
    }
  }

  private func misbehave(as host: MisbehavingHost, in cluster: LimitedCluster, floods: Bool) throws
  {
    let (lines, bytes) = (cluster.world.log.lineCounts, cluster.sentBytes)
    host.sendFrames(count: 400)
    try cluster.check(!cluster.forgedDeliveries.isEmpty, "frames within the grant arrive")
    try cluster.checkConfinement()
    for areFuzzed in [false, true] {
      try host.sendMessages(areFuzzed: areFuzzed)
      host.sendFrames(count: 48)
      try cluster.checkConfinement()
    }
    if floods { try host.flood() }
    let refused: [UInt64] = cluster.members.compactMap { $0.mesh?.context.counts.refusedMessages }
    try cluster.check(refused.reduce(0, +) > 300, "refusals are counted: \(refused)")
    for member in cluster.members.map(\.number) {
      let logged: Int = cluster.world.log.lineCounts[member, default: 0] - lines[member, default: 0]
      let sent: Int = cluster.sentBytes.filter { $0.key[0] == member }
        .map { $1 - bytes[$0, default: 0] }.reduce(0, +)
      if WorldRun.hasFigures { print("figure: host \(member): \(logged) lines, \(sent) bytes") }
      try cluster.check(logged <= 100, "\(logged) lines of host \(member) are few")
      // Most are MTU probes of new sessions. The gate passes on 1 MiB of a flood.
      try cluster.check(sent <= (floods ? 2 << 20 : 1 << 20), "\(sent) bytes are few")
    }
    if cluster.containers.count > 2 {
      let (home, office) = (cluster.containers[0].closed, cluster.containers[2].closed)
      try cluster.check(cluster.connects(home, office), "a path without vps is undisturbed")
    }
  }

  @Test func theMisbehavingHostCoversEveryChannel() throws {
    typealias Channel = MisbehavingHost.Channel
    var names: Set<String> = try channelsInSources().union([Channel.unknown.rawValue])
    play(HostWorldRun(seed: testSeed())) { cluster in
      let options: MeshStateMachine.Options = try #require(cluster.home.mesh).context.options
      names.formUnion(options.channels.union(options.limitedChannels).map(\.name))
      let open: Set<String> = names.filter { options.isOpenToLimitedHosts(GossipChannel($0)) }
      #expect(names == Set(Channel.allCases.map(\.rawValue)))
      #expect(open == Set(Channel.open.map(\.rawValue)))
    }
  }

  /// The mesh's built-in channels are in no list.
  private func channelsInSources() throws -> Set<String> {
    let folder: String =
      URL(filePath: #filePath).deletingLastPathComponent().path
      + "/../../../../Sources/Control/Mesh"
    var names: Set<String> = []
    for path in try FileManager.default.subpathsOfDirectory(atPath: folder)
    where path.hasSuffix(".swift") {
      let text = try String(contentsOfFile: "\(folder)/\(path)", encoding: .utf8)
      for rest in text.components(separatedBy: "GossipChannel(\"").dropFirst() {
        names.insert(String(rest.prefix { $0 != "\"" }))
      }
    }
    return names
  }
}

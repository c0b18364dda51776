// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import IPAM
import Inet
import ServiceAPI
import TOML
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

/// Services that the files of ephemeral hosts declare.
@Suite struct GroupServiceTests {
  /// `body` gets the permanent host and the address of `web`, whose only host has vanished.
  private func run(_ body: (AutoscaledCluster, HostWorld.Machine, IPv4Prefix) throws -> Void) {
    AutoscaledCluster.run("GroupServiceTests", range: "10.32.0.0/28") { cluster in
      let (lender, host) = (cluster.permanent[0], try cluster.add())
      let address: IPv4Prefix = try cluster.declare("web", on: host)
      cluster.world.kill(host, isDark: true)
      try cluster.wait(120, "a placeholder stays") { lender.web?.replicas.map(\.weight) == [0] }
      try body(cluster, lender, address)
    }
  }

  @Test func aServiceKeepsItsAddressWhileItsGroupIsEmpty() {
    run { cluster, lender, address in
      cluster.world.pass(.seconds(2))
      cluster.world.kill(lender, isDark: false)
      try cluster.start(lender)
      cluster.world.pass(.seconds(620))
      #expect(lender.allocators?.holder(of: address.address) == .service("web"))
      let host: HostWorld.Machine = try cluster.add()
      #expect(try cluster.declare("web", on: host) == address)
      try cluster.reload(host, with: "")
      try cluster.wait(10, "a deleted service leaves nothing") { lender.web == nil }
    }
  }

  @Test func aPlaceholderExpires() {
    run { cluster, lender, address in
      cluster.world.pass(.seconds(2))
      lender.daemon?.dispatcher.declarations.seconds += 30 * 86_400 - 10
      try cluster.wait(20, "the address is free") {
        lender.web == nil && lender.allocators?.isFree(address.address) == true
      }
      // Nobody has deleted the service, so the group may create it again.
      _ = try cluster.declare("web", on: cluster.add())
    }
  }

  @Test func aRefusedPlaceholderIsLoggedAndAffectsNoOtherService() {
    AutoscaledCluster.run("GroupServiceTests") { cluster in
      let (lender, host) = (cluster.permanent[0], try cluster.add())
      let section: String = "[[service]]\nname = 'shop'\nport = '81'\nreplica = 'a=b'"
      _ = try cluster.declare("web", on: host, section)
      let dispatcher: Dispatcher = try #require(lender.daemon?.dispatcher)
      try cluster.wait(40, "shop is served") { dispatcher.view.services["shop"] != nil }
      let shop: BalancedService = try #require(dispatcher.view.services["shop"])
      cluster.world.kill(host, isDark: true)
      // Only a tombstone can replace a record with an unknown restriction.
      let fields: Substring = ReplicatedRecord.body(shop.forRecordOfFiles).dropFirst()
      try dispatcher.write(.service, ["shop": "{\"requires\":[\"later\"],\(fields)"])
      cluster.world.settle(lender)
      try cluster.wait(120, "shop ends, and web has a placeholder") {
        dispatcher.view.services["shop"] == nil && lender.web?.replicas.map(\.weight) == [0]
      }
      #expect(cluster.world.log.text.contains("without a placeholder"))
      #expect(!dispatcher.cluster.replicator.wasDeleted(service: "shop"), "its group may return")
    }
  }

  @Test func onlyAPermanentHostBringsADeletedServiceBack() {
    AutoscaledCluster.run("GroupServiceTests") { cluster in
      let lender: HostWorld.Machine = cluster.permanent[0]
      _ = try cluster.declare("web", on: lender)
      try cluster.reload(lender, with: "")
      let host: HostWorld.Machine = try cluster.add()
      try cluster.reload(host, with: Self.web(port: 80))
      try cluster.wait(20, "the host says why") { host.obstacle.contains("it was deleted") }
      cluster.world.kill(host, isDark: false)
      try cluster.start(host)
      cluster.world.pass(.seconds(15))
      #expect(lender.web == nil && host.web == nil)
      try cluster.reload(lender, with: Self.web(port: 8080))
      try cluster.wait(20, "the host yields") { host.obstacle.contains("definition of host0") }
      #expect(host.web?.ports.first?.port == 8080)
    }
  }

  @Test func aPermanentHostTakesItsServiceBackFromMachinesThatStoodIn() {
    AutoscaledCluster.run("GroupServiceTests", permanent: 2) { cluster in
      let (owner, observer) = (cluster.permanent[0], cluster.permanent[1])
      try cluster.reload(owner, with: Self.web(port: 8080))
      try cluster.wait(20, "web is served") { observer.web != nil }
      let first: HostWorld.Machine = try cluster.add()
      try cluster.reload(first, with: Self.web(port: 80))
      try cluster.wait(20, "the machine yields") { first.obstacle.contains("definition of host0") }
      cluster.world.kill(owner, isDark: true)
      try cluster.wait(120, "the machine stands in") { observer.web?.ports.first?.port == 80 }
      try cluster.reload(cluster.add(), with: Self.web(port: 80))
      cluster.world.pass(.seconds(10))
      try cluster.depart(first)
      try cluster.start(owner)
      try cluster.wait(40, "the newer port returns") { observer.web?.ports.first?.port == 8080 }
      cluster.world.pass(.seconds(10))
      #expect(observer.web?.ports.first?.port == 8080 && owner.obstacle.isEmpty)
    }
  }

  private static func web(port: Int) -> String { "[[service]]\nname = 'web'\nport = \(port)" }

  @Test func theOldestOfTooManyPlaceholdersEnds() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:]])
    let progress: IntentLedger = try cluster.host(0).declarations
    #expect(progress.keepPlaceholders(["old"], evicts: true) == ["old"])
    progress.seconds += 1
    let newer = Set((0..<256).map { "new\($0)" })
    #expect(progress.keepPlaceholders(newer.union(["old"]), evicts: true) == newer)
  }

  @Test func aPlaceholderYieldsToAFileThatWantsItsAddress() {
    run { cluster, lender, address in
      let new = try cluster.declare("shop", on: cluster.add(), "address = \"\(address)\"")
      #expect(new == address && lender.web == nil)
    }
  }
}

extension HostWorld.Machine {
  fileprivate var web: BalancedService? { daemon?.dispatcher.services["web"] }
  fileprivate var obstacle: String {
    daemon?.dispatcher.declarations.unapplied.sentences.first ?? ""
  }
}

extension AutoscaledCluster {
  fileprivate func reload(_ machine: Machine, with text: String) throws {
    var files = ConfigurationFiles(named: "weft.toml")
    files.add("weft.toml", text: "[mesh]\n\(text)\n", as: .toml)
    machine.options.config.declarations = try Configuration.parse(files).declarations
    machine.daemon?.dispatcher.reload(machine.options)
    world.settle(machine)
  }

  /// Returns the address at which the permanent host serves the service.
  fileprivate func declare(
    _ name: String, on machine: Machine, _ keys: String = ""
  ) throws -> IPv4Prefix {
    try runContainer(on: machine)
    try reload(
      machine, with: "[[service]]\nname = \"\(name)\"\nport = \"80\"\nreplica = \"a=b\"\n\(keys)")
    var service: BalancedService? { permanent[0].daemon?.dispatcher.services[name] }
    try wait(40, "\(name) is served") { service?.replicas.map(\.rawValue) == ["a=b"] }
    world.pass(.seconds(2))
    return try #require(service?.prefix)
  }
}

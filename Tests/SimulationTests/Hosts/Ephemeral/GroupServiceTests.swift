// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import IPAM
import Inet
import ServiceAPI
import TOML
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

/// Services that only the files of ephemeral hosts declare.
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
      #expect(lender.allocators?.holder(of: address.address) == Owner.service("web").description)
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
    }
  }

  @Test func theOldestOfTooManyPlaceholdersEnds() {
    let progress = DeclarationProgress(saved: [])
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

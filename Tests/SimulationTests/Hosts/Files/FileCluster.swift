// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import DNS
import DNSComponents
import HostComponents
import IPAM
import IPAMAPI
import IPAMComponents
import Inet
import Policy
import ServiceAPI
import ServiceComponents
import TOML
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

/// Simulated hosts named `host0`, `host1` and so on, which get files and no commands.
struct FileCluster {
  typealias Machine = HostWorld.Machine

  let world: HostWorld

  /// Starts a host for each folder, which has the texts of its files by name.
  init(seed: UInt64, folders: [[String: String]]) throws {
    world = HostWorld(seed: seed)
    for folder in folders { try add(folder, among: folders.count) }
    for machine in world.machines {
      world.start(machine)
      world.pass(world.milliseconds(below: 500))
    }
    settle()
  }

  @discardableResult
  private func add(_ folder: [String: String], among count: Int) throws -> Machine {
    let range: IPv4Prefix = try #require(IPv4Prefix("10.32.0.0/12"))
    let number: Int = world.machines.count
    let machine: Machine = world.add { options in
      var mesh = Configuration.Mesh(nickname: options.hostName)
      mesh.name = PeerName(bits: 0x0200_0000_0001 + UInt64(number))
      mesh.setPeers((0..<count).filter { $0 != number }.map { "\(HostWorld.address($0))" })
      (options.mesh, options.names, options.hasFirewall) = (mesh, DNSOptions(), true)
      options.allocation = AllocationOptions(
        settings: .init(range: range, start: .consensus(peerCount: count)))
    }
    try deliver(folder, to: machine)
    return machine
  }

  /// Starts further hosts at the same moment.
  func join(_ folders: [String: String]...) throws {
    for folder in folders { world.start(try add(folder, among: world.machines.count + 1)) }
    settle()
  }

  func host(_ number: Int) throws -> Dispatcher {
    try #require(world.machines[number].daemon).dispatcher
  }

  /// Replaces the files, which the daemon reads at its next start or reload.
  func deliver(_ folder: [String: String], to machine: Machine) throws {
    var files = ConfigurationFiles(named: "weft.toml")
    files.add("weft.toml", text: "[mesh]", as: .toml)
    for (name, text) in folder.sorted(by: { $0.key < $1.key }) {
      files.add(name, text: text, as: try #require(.init(ofName: name)))
    }
    machine.options.config.declarations = try Configuration.parse(files).declarations
  }

  func reload(_ machine: Machine) {
    world.log.record("host \(machine.number) reloads")
    machine.daemon?.dispatcher.reload(machine.options)
    world.settle(machine)
  }

  func change(_ number: Int, to folder: [String: String]) throws {
    try deliver(folder, to: world.machines[number])
    reload(world.machines[number])
    settle()
  }

  /// Runs until no host has had anything left to do for some seconds, except for yielding.
  func settle() {
    var (quietSeconds, open): (Int, [String]) = (0, [])
    for _ in 0..<120 where quietSeconds < 4 {
      world.pass(.seconds(1))
      open = world.living.compactMap(\.daemon?.dispatcher.declarations).flatMap { progress in
        progress.obstacles.filter { $1.error.isWait || progress.applied[$0]?.yields != true }
          .map { "\($0): \($1.error)" } + progress.strayServices.keys
      }
      quietSeconds = open.isEmpty ? quietSeconds + 1 : 0
    }
    if quietSeconds < 4 { world.fail("declarations stay open: \(open)") }
  }

  /// Gives each host the container `appN`, with the label `app=appN`.
  func addContainers() {
    for machine in world.machines {
      var container = SimulatedContainer(number: world.containers.count)
      (container.name, container.labels) = ("app\(machine.number)", ["app": "app\(machine.number)"])
      world.containers.append(container)
      world.attach(container.number, to: machine)
    }
    world.pass(.seconds(3))
  }

  static func policy(_ name: String, server: Int, client: Int) -> String {
    """
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: \(name)}
    spec:
      podSelector: {matchLabels: {app: app\(server)}}
      ingress: [{from: [{podSelector: {matchLabels: {app: app\(client)}}}]}]
    """
  }
}

extension Dispatcher {
  var services: ShardedDictionary<String, BalancedService> {
    cluster.replicator.currentView.services
  }

  func admits(from client: Int, to server: Int) throws -> Bool {
    try cluster.answers(to: PolicyTestRequest(from: "app\(client)", to: "app\(server)", port: "80"))
      .allSatisfy(\.verdict.admits)
  }

  /// All that files can cause on this host, with networks in place of allocated addresses.
  var outline: Set<String> {
    let all: [NetworkReport] = networks?.reports ?? []
    func network(of prefix: IPv4Prefix?) -> String {
      all.first { $0.subnet == prefix?.subnet }?.name ?? prefix?.subnet.description ?? ""
    }
    var lines: [String] = all.map { "network \($0.name) \($0.state) \($0.hosts.sorted())" }
    for var service in services {
      let place: String = network(of: service.prefix)
      service.address = .defaultSubnet
      lines.append("service in \(place) \(ReplicatedRecord.body(service))")
    }
    lines += cluster.portForwards.services.map { ReplicatedRecord.body($0.service) }
    lines += cluster.imports.reports.map { "\($0.host) \(ReplicatedRecord.body($0.service))" }
    lines.append("gateways \(firewall?.gateways.map(network).sorted() ?? [])")
    for entry in names?.entriesOfMachines ?? [] {
      lines.append(
        entry.hostname + (entry.container == AddressOwnerReport.host ? "" : " \(entry.address)"))
    }
    lines += cluster.replicator.currentView.files.policies.map {
      "\($0.hosts) \(ReplicatedRecord.body($0.policy))"
    }
    return Set(lines + declarations.drift.map { "drift \($0)" } + intents.problems.map { "\($0)" })
  }
}

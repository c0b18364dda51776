// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import Config
import DNS
import DNSAPI
import DNSComponents
import HostAPI
import HostComponents
import IPAMAPI
import IPAMComponents
import Inet
import Mesh
import Replication
import ServiceAPI
import ServiceComponents
import TestSupport
import Testing

@testable import ControlPlane

/// Drawn sets of things, made once by files and once by commands.
@Suite struct SameEffectTests {
  @Test(arguments: HostWorldRun.seeds(usually: 3, inSoak: 200))
  func commandsAndFilesGiveTheSameTablesRulesAndNames(run: HostWorldRun) throws {
    var draw = ThingDraw(random: SeededGenerator(seed: run.seed))
    let things: [Thing] = try draw.things()
    let folder: [String: String] = ["a.toml": things.map(\.section).joined(separator: "\n")]
    let byFiles = try FileCluster(seed: run.seed, folders: [folder, folder])
    let byCommands = try FileCluster(seed: run.seed, folders: [[:], [:]])
    for thing in things { try thing.make(in: byCommands) }
    for cluster in [byFiles, byCommands] {
      cluster.addContainers()
      cluster.settle()
    }
    for number in 0..<2 {
      let declared: Set<String> = try byFiles.effects(on: number)
      let made: Set<String> = try byCommands.effects(on: number)
      guard declared != made else { continue }
      byFiles.world.fail(
        "on host \(number), only files give \(declared.subtracting(made).sorted()), and only "
          + "commands \(made.subtracting(declared).sorted()), for\n\(folder)")
    }
    for cluster in [byFiles, byCommands] { cluster.world.expectSound("SameEffectTests", run) }
  }
}

/// A section of a file, and the command that is documented as its equal.
private struct Thing {
  let kind: String
  let host: Int
  let keys: [String]
  /// Takes the subnets of the named networks.
  let command: ([String: IPv4Prefix]) throws -> Intent.Content

  var section: String { (["[[\(kind)]]", "hosts = 'host\(host)'"] + keys).joined(separator: "\n") }

  func make(in cluster: FileCluster) throws {
    let dispatcher: Dispatcher = try cluster.host(host)
    let content: Intent.Content = try command(cluster.subnets)
    let result: [IPv4Prefix] = try cluster.command(content, on: host)
    // A container runtime keeps the network that it has asked for.
    if case .declarable(.network(let request)) = content {
      dispatcher.run {
        dispatcher.networks?.setPodmanSubnet(
          result[0], of: request.name, at: cluster.world.now, &$0)
      }
    }
    cluster.world.pass(.milliseconds(100))
  }
}

/// An address that a host takes for a port or an import stays as its first user has made it. Files
/// have no order, so no set has two such users whose order would matter.
private struct ThingDraw {
  var random: SeededGenerator
  private var networks: [String] = []
  private var exposedHosts: [Int] = []
  /// The networks in which a host may take an address for `[[expose]]`, an export or a service.
  private var usedNetworks: Set<String> = []

  init(random: SeededGenerator) { self.random = random }

  private mutating func any<Value>(_ choices: [Value]) -> Value {
    choices[random.number(below: choices.count)]
  }

  private mutating func slots() -> Range<Int> { 0..<any([0, 1, 2, 3]) }

  /// In an order in which each command finds what it needs.
  mutating func things() throws -> [Thing] {
    var all: [Thing] = []
    for slot in slots() { all.append(network(slot)) }
    for host in 0..<2 where any([true, false]) { all.append(exposure(on: host)) }
    for slot in slots() { all.append(name(slot)) }
    for slot in slots() { all.append(try forward(slot)) }
    for slot in 0...any([0, 1, 2]) { all.append(try service(slot)) }
    let unused: [String] = (networks + ["default"]).filter { !usedNetworks.contains($0) }
    for slot in slots() where !unused.isEmpty { all.append(networkImport(slot, in: any(unused))) }
    return all
  }

  private mutating func network(_ slot: Int) -> Thing {
    let (name, subnet) = ("net\(slot)", any([nil, IPv4Prefix("10.33.\(slot).0/24")]))
    networks.append(name)
    let keys: [String] = ["name = '\(name)'", subnet.map { "subnet = '\($0)'" } ?? ""]
    return Thing(kind: "network", host: any([0, 1]), keys: keys) { _ in
      .declarable(.network(NetworkRequest(name: name, subnet: subnet)))
    }
  }

  /// Returns the key, and the argument of the command.
  private mutating func address(
    fixed number: Int
  ) -> (key: String, argument: ([String: IPv4Prefix]) throws -> AddressArgument) {
    if any([true, false]), !networks.isEmpty {
      let name: String = any(networks)
      usedNetworks.insert(name)
      return ("network = '\(name)'", { .subnet(try #require($0[name])) })
    }
    let text: String = any(["net:default", "net:10.36.0.0/24", "10.35.0.\(number)/12"])
    usedNetworks.insert("default")
    return (text == "net:default" ? "" : "address = '\(text)'", { _ in try #require(.init(text)) })
  }

  private mutating func exposure(on host: Int) -> Thing {
    let (key, argument) = address(fixed: 100 + host)
    exposedHosts.append(host)
    let (name, masquerades) = (any([nil, "gate\(host)"]), any([true, false]))
    let keys = [key, name.map { "name = '\($0)'" } ?? "", "without_masquerade = \(!masquerades)"]
    return Thing(kind: "expose", host: host, keys: keys) {
      .hostAddresses(
        ExposeHostRequest(addresses: [try argument($0)], hostname: name, masquerade: masquerades))
    }
  }

  private mutating func name(_ slot: Int) -> Thing {
    let texts: [String] = (0...any([0, 1])).map { "192.0.2.\(slot * 2 + $0 + 1)" }
    let keys: [String] = ["name = 'box\(slot)'", "address = \(texts)"]
    return Thing(kind: "name", host: any([0, 1]), keys: keys) { _ in
      .name(
        DNSRecordRequest(hostname: "box\(slot)", addresses: texts.compactMap { IPv4Address($0) }))
    }
  }

  private mutating func forward(_ slot: Int) throws -> Thing {
    let (host, isUDP): (Int, Bool) = (any([0, 1]), any([true, false]))
    let isExport: Bool = any([true, false]) || !exposedHosts.contains(host)
    if !exposedHosts.contains(host) { usedNetworks.insert("default") }
    let target: String = (isExport ? any(["app0", "svc0", "10.35.0.9"]) : "198.51.100.1") + ":80"
    let request = PortForwardRequest(
      name: "port\(slot)", direction: isExport ? .export : .import, transport: isUDP ? .udp : .tcp,
      port: 2200 + UInt16(slot), target: try #require(PortForwardDestination(rawValue: target)))
    let keys: [String] = [
      "name = '\(request.name)'", "target = '\(target)'", "port = \(request.port)",
      "udp = \(isUDP)",
    ]
    return Thing(kind: request.direction.rawValue, host: host, keys: keys) { _ in
      .declarable(.forward(request))
    }
  }

  private mutating func service(_ slot: Int) throws -> Thing {
    let ports: [String] = ["80:\(any([80, 8080]))"] + any([[], ["53/udp"], ["7000-7009"]])
    let published: [String] = any([[], ["800\(slot):80"]])
    let (key, argument) = address(fixed: 10 + slot)
    let replica: String = any(["app=app0", "app1@3", "192.0.2.99"])
    var service = BalancedService(name: "svc\(slot)")
    service.ports = ports.compactMap(PortMapping.init)
    service.publish = published.compactMap(PortMapping.init)
    service.replicas = [try #require(ReplicaSelector(rawValue: replica))]
    var keys: [String] = [
      "name = '\(service.name)'", key, "port = \(ports)", "replica = '\(replica)'",
      published.isEmpty ? "" : "publish = \(published)",
    ]
    for option in BalancedService.options where any([true, false]) {
      let value: String =
        switch option.syntax {
        case .flag: "true"
        case .number(let range, _): "\(any([range.lowerBound, range.upperBound]))"
        case .choice(let words): "'\(any(words))'"
        case .text: "'\(any(["tcp", "http/up", "none"]))'"
        }
      try #require(option.set(&service, value.filter { $0 != "'" }))
      keys.append("\(option.name) = \(value)")
    }
    return Thing(kind: "service", host: any([0, 1]), keys: keys) { [service] subnets in
      var placed: BalancedService = service
      placed.address = try argument(subnets)
      return .service(placed)
    }
  }

  private mutating func networkImport(_ slot: Int, in network: String) -> Thing {
    let target: String = "198.51.100.\(slot + 2)"
    let keys: [String] = ["name = 'nas\(slot)'", "target = '\(target)'", "network = '\(network)'"]
    let request = ImportRequest(
      name: "nas\(slot)", target: target, port: nil, transport: nil, networks: [network])
    return Thing(kind: "import", host: any([0, 1]), keys: keys) { _ in
      .declarable(.import(request))
    }
  }
}

extension FileCluster {
  fileprivate var subnets: [String: IPv4Prefix] {
    let reports: [NetworkReport] = world.machines[0].daemon?.dispatcher.networks?.reports ?? []
    return Dictionary(reports.map { ($0.name, $0.subnet) }) { $1 }
  }

  /// A host's service tables, firewall rules and answers of DNS. The allocator's choices depend on
  /// the order of the requests, so each allocated address is replaced by its role.
  fileprivate func effects(on number: Int) throws -> Set<String> {
    let dispatcher: Dispatcher = try host(number)
    let roles: [IPv4Address: String] = try roles()
    func text(_ value: Any) -> String {
      if let address = value as? IPv4Address { return roles[address] ?? "\(address)" }
      if let prefix = value as? IPv4Prefix { return "\(text(prefix.address))/\(prefix.length)" }
      if let address = (value as? UnderlayAddress)?.ipv4 { return text(address) }
      if value is MACAddress { return "mac" }
      let mirror = Mirror(reflecting: value)
      guard !mirror.children.isEmpty else { return "\(value)" }
      let isList: Bool = [.collection, .set, .dictionary].contains(mirror.displayStyle)
      let parts: [String] = mirror.children.map { "\($0.label ?? ""):\(text($0.value))" }
      return "(\((isList ? parts.sorted() : parts).joined(separator: " ")))"
    }
    let rules = try #require(dispatcher.firewall).currentRules
    var lines: [String] = Mirror(reflecting: rules).children.map {
      "rules \($0.label ?? "") \(text($0.value))"
    }
    lines += dispatcher.cluster.balancer.frontends.map { "frontend \(text($0))" }
    for name in ["gate", "box", "port", "svc", "nas"].flatMap({ k in (0..<3).map { k + "\($0)" } })
    {
      let answers: [String] = try #require(dispatcher.names).lookUp(name)
      lines.append("name \(name) \(text(answers.compactMap { IPv4Address($0) }))")
    }
    return Set(lines).union(dispatcher.outline.filter { !$0.hasPrefix("drift ") })
  }

  private func roles() throws -> [IPv4Address: String] {
    var roles: [IPv4Address: String] = [:]
    for (name, subnet) in subnets { roles[subnet.network] = name }
    for one in world.containers { roles[one.address] = one.name }
    for number in world.machines.indices {
      let dispatcher: Dispatcher = try host(number)
      for own in dispatcher.hostAddresses.addresses {
        roles[own.address] = "host\(number) in \(roles[own.network] ?? "\(own.subnet)")"
      }
      for service in dispatcher.services {
        roles[try #require(service.prefix).address] = service.name
      }
      for name in dispatcher.view.imports.names.values {
        roles[name.address.prefix.address] = name.name
      }
    }
    return roles
  }
}

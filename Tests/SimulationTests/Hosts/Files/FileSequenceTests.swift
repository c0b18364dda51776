// SPDX-License-Identifier: Apache-2.0

import Inet
import ServiceAPI
import TestSupport
import Testing

@testable import ControlPlane
@testable import Replication

/// Drawn sequences of edits, reloads, kills and reboots.
@Suite struct FileSequenceTests {
  /// Seed 22: a host is killed after it has gossiped a release of a network, before it stores that.
  /// Seed 69: an import changes its kind as its host is killed.
  /// Seed 104: a host is killed between giving up an exposed address and its name.
  /// Seed 176: a network loses its `subnet` while hosts have different ones.
  @Test(arguments: HostWorldRun.seeds(usually: 2, inSoak: 200, known: [22, 69, 104, 176]))
  func eachHostEndsAsOneThatStartedFromTheLastFiles(run: HostWorldRun) throws {
    var story = try FileStory(seed: run.seed)
    for _ in 0..<60 where story.cluster.world.problem == nil { try story.step() }
    try story.finish()
    story.cluster.world.expectSound("FileSequenceTests", run)
  }
}

private struct FileStory {
  private static let hostCount: Int = 3
  private static let kinds: [String] = [
    "network", "service", "export", "import", "name", "expose", "policy",
  ]

  let cluster: FileCluster
  private var random: SeededGenerator
  /// The newest files. Each host has some version of them.
  private var folder: [String: String] = [
    "base.toml": "[[network]]\nname = 'base'\n[[service]]\nname = 'steady'\nport = 80"
  ]
  /// The addresses of the services that no edit has touched.
  private var addresses: [String: IPv4Prefix] = [:]

  init(seed: UInt64) throws {
    random = SeededGenerator(seed: seed)
    for _ in 0..<20 { _ = Self.edit(&folder, &random) }
    cluster = try FileCluster(seed: seed, folders: Array(repeating: folder, count: Self.hostCount))
    for service in try cluster.host(0).services { addresses[service.name] = service.prefix }
    #expect(addresses["steady"] != nil)
  }

  /// Writes or deletes one file, and returns the name of what it declares.
  private static func edit(
    _ folder: inout [String: String], _ random: inout SeededGenerator
  ) -> String {
    func any(_ choices: String...) -> String { choices[random.number(below: choices.count)] }
    let (kind, slot): (String, Int) = (
      kinds[random.number(below: kinds.count)], random.number(below: 2)
    )
    let name: String = "\(kind)\(slot)"
    var lines: [String] = [
      "[[\(kind)]]", "name = '\(name)\(kind == "expose" ? any("", "b") : "")'",
      "hosts = '\(any("*", "*", "host0", "*1", "h*2"))'",
    ]
    switch kind {
    case "network":
      lines.append(any("", "subnet = '10.33.\(slot).0/24'", "subnet = '10.34.\(slot).0/24'"))
    case "service":
      lines += ["port = '80:\(any("80", "81"))'", any("", "publish = '800\(slot):80'")]
      lines.append(any("", "", "network = 'base'", "address = '10.35.0.1\(slot)/12'"))
    case "export":
      lines += ["target = '\(any("steady", "10.35.0.9")):80'", "port = \(any("21", "22"))0\(slot)"]
    case "import":
      lines += [
        "target = '198.51.100.\(any("1", "2"))\(any("", ":90\(slot)"))'",
        any("", "network = 'base'"),
      ]
    case "name": lines.append("address = ['192.0.2.\(any("1", "2"))', '192.0.2.\(any("3", "4"))']")
    case "expose":
      lines.append(slot == 0 ? "" : any("network = 'base'", "address = 'net:10.36.0.0/24'"))
    default:
      lines = [
        FileCluster.policy(
          name, server: random.number(below: hostCount), client: random.number(below: hostCount))
      ]
    }
    folder[name + (kind == "policy" ? ".yaml" : ".toml")] =
      random.number(below: 3) == 0 ? nil : lines.joined(separator: "\n")
    return name
  }

  mutating func step() throws {
    let world: HostWorld = cluster.world
    let machine: HostWorld.Machine = world.machines[random.number(below: Self.hostCount)]
    switch random.number(below: 10) {
    case 0..<4:
      addresses[Self.edit(&folder, &random)] = nil
      try cluster.deliver(folder, to: machine)
    case _ where machine.daemon == nil: world.start(machine)
    case 4: world.kill(machine, isDark: random.number(below: 2) == 0)
    case let choice:
      try cluster.deliver(folder, to: machine)
      cluster.reload(machine)
      // A kill in the middle of a reload.
      world.pass(world.milliseconds(below: 8))
      if choice == 5 { world.kill(machine, isDark: random.number(below: 2) == 0) }
    }
    world.pass(world.milliseconds(below: random.number(below: 3) == 0 ? 3000 : 20))
    checkAddresses()
  }

  private func checkAddresses() {
    for machine in cluster.world.living {
      for (name, address) in addresses
      where machine.daemon?.dispatcher.services[name]?.prefix != address {
        cluster.world.fail("the service \(name) has lost \(address) on host \(machine.number)")
      }
    }
  }

  func finish() throws {
    let world: HostWorld = cluster.world
    for machine in world.machines {
      try cluster.deliver(folder, to: machine)
      if machine.daemon == nil { world.start(machine) } else { cluster.reload(machine) }
    }
    // A restarted host keeps a network this long for a container runtime.
    world.pass(.seconds(30))
    cluster.settle()
    checkAddresses()
    let fresh = try FileCluster(
      seed: random.seed, folders: Array(repeating: folder, count: Self.hostCount))
    if let problem = fresh.world.problem { world.fail("the fresh cluster: \(problem)") }
    for number in 0..<Self.hostCount {
      let (found, wanted) = (try cluster.host(number).outline, try fresh.host(number).outline)
      guard found != wanted else { continue }
      world.fail(
        "host \(number) has \(found.subtracting(wanted)) and lacks \(wanted.subtracting(found))")
    }
  }
}

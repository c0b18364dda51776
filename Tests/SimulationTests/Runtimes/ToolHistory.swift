// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerComponents
import Foundation
import Inet
import TestSupport

@testable import ControlPlane

/// Draws what tools and failures do to the containers of one host, and judges the outcome by
/// docs/how-to/addresses.md. The clients are on a limited host and on a member behind it.
final class ToolHistory {
  private typealias Container = SimulatedDocker.Container

  private enum Step: CaseIterable {
    case update, duplication, restart, renaming, crash, weftdOutage, dockerRestart, powerCut,
      quadlet
  }

  private let cluster: LimitedCluster
  let docker: SimulatedDocker
  private var quadlet: SimulatedQuadlet
  /// Draws the steps, so that they do not depend on the timing in the world.
  private var random: SeededGenerator
  /// The application to which each address has led, and may still in a client's cache.
  private var applications: [IPv4Address: String] = [:]
  /// The address of each application whose container is not named as unstable.
  private var promised: [String: IPv4Address] = [:]
  private var seen: [IPv4Address] = []
  private var nameCount = 0
  /// The lines for `Tests/Clients/tool-histories`.
  private(set) var script: [String] = []

  var world: HostWorld { cluster.world }

  init(seed: UInt64, version: Int) throws {
    cluster = LimitedCluster(seed: seed &* 4)
    try cluster.form()
    let subnet: IPv4Prefix = LimitedCluster.web
    docker = SimulatedDocker(version: version, on: cluster.home, in: cluster.world, subnet: subnet)
    quadlet = SimulatedQuadlet(world: cluster.world, machine: cluster.home, subnet: subnet)
    random = SeededGenerator(seed: seed)
    docker.onStart = { [unowned self] in record($1, of: $0) }
  }

  /// A history is three steps, and continues from the previous one.
  func play(histories count: Int) throws {
    docker.adapter.connect()
    for policy in ["always", "on-failure", "unless-stopped"] {
      let (name, number) = (newName(), docker.createdCount)
      let create = DockerCall.create(name: name, application: name, policy: policy, from: .fresh)
      try send([create, .start(container: number)], isProxied: number < 2)
    }
    try restartQuadlet()
    judge()
    let steps: [Step] = Step.allCases + [.duplication] + Array(repeating: .update, count: 8)
    for _ in 0..<3 * count where world.problem == nil {
      docker.adapter.lateness = pick([10, 10, 300, 4000])
      if pick(0..<6) == 0 { docker.adapter.disconnect() }
      try take(pick(steps), on: pick(docker.all))
      judge()
    }
  }

  private func pick<Element>(_ all: some Collection<Element>) -> Element {
    Array(all)[random.number(below: all.count)]
  }

  private func newName() -> String {
    nameCount += 1
    return "app\(nameCount)"
  }

  // MARK: Steps

  private func take(_ step: Step, on container: Container) throws {
    let number: Int = container.number
    script.append("say \(step) of \(container.name)")
    switch step {
    case .update:
      let tool: Updater = pick(Updater.allCases + [.watchtower])
      // Nothing tells this from a new container beside a renamed one.
      if tool == .portainerForm, container.endpoint?.address == nil {
        promised[container.application] = nil
      }
      try send(tool.calls(replacing: container, by: docker.createdCount))
    case .duplication: try duplicate(container)
    case .restart: try send([.stop(container: number), .start(container: number)])
    case .renaming:
      let names: [String] = [newName()] + (pick([true, false]) ? [container.name] : [])
      var calls: [DockerCall] = names.map { .rename(container: number, name: $0) }
      if pick([true, false]) {
        calls = [.stop(container: number)] + calls + [.start(container: number)]
      }
      try send(calls)
    case .crash: try send([.crash(container: number)])
    case .weftdOutage: try crashWithoutWeftd(container)
    case .dockerRestart:
      script.append("restart_docker")
      docker.shutDown()
      docker.boot()
    case .powerCut:
      script.append("power_cycle")
      world.kill(cluster.home, isDark: true)
      docker.shutDown()
      world.pass(.seconds(1))
      try cluster.start(cluster.home)
      docker.boot()
      try restartQuadlet()
    case .quadlet: try restartQuadlet()
    }
  }

  /// The copy is another application, and runs beside its original.
  private func duplicate(_ original: Container) throws {
    let (name, number) = (newName(), original.number)
    let source: DockerCall.Source = pick([.form, .form, .copyWithoutMAC])
    var calls: [DockerCall] = [
      .create(name: name, application: name, policy: original.policy, from: source),
      .start(container: docker.createdCount),
    ]
    if pick([true, false]) {
      calls = [.stop(container: number)] + calls + [.start(container: number)]
    }
    if docker.containers.count >= 5 {
      let surplus: Int = pick(docker.all).number
      calls += [.stop(container: surplus), .remove(container: surplus)]
    }
    try send([.inspect(container: number)] + calls)
  }

  /// Meanwhile the user stops another container, which has to stay stopped.
  private func crashWithoutWeftd(_ container: Container) throws {
    let other: Int = pick(docker.all.filter { $0.number != container.number }).number
    script.append("stop_weftd")
    world.kill(cluster.home, isDark: false)
    docker.adapter.disconnect()
    try send([.stop(container: other), .crash(container: container.number)], isProxied: false)
    script.append("start_weftd")
    try cluster.start(cluster.home)
    judge(stopped: other)
    try send([.start(container: other)])
  }

  private func restartQuadlet() throws {
    let before: IPv4Address? = quadlet.run?.address
    try quadlet.restart()
    guard let address = quadlet.run?.address else { return }
    record(address, of: SimulatedQuadlet.name)
    if let before, before != address { world.fail("the unit has moved from \(before)") }
  }

  /// Tools are slow at times, on either socket.
  private func send(_ calls: [DockerCall], isProxied: Bool? = nil) throws {
    let isProxied: Bool = isProxied ?? pick([true, false])
    var calls: [DockerCall] = calls
    calls.insert(.pause(milliseconds: pick([0, 50, 500, 3000])), at: pick(calls.indices))
    let json = String(decoding: try JSONEncoder().encode(calls), as: UTF8.self)
    script.append("\(isProxied ? "call_proxy" : "call_docker") \(json)")
    for call in calls where world.problem == nil {
      docker.perform(call, isProxied: isProxied)
      world.pass(world.milliseconds(below: 30))
    }
  }

  // MARK: The verdict

  private func record(_ address: IPv4Address, of application: String) {
    if let other = applications.updateValue(application, forKey: address), other != application {
      world.fail("a client of \(other) reaches \(application) at \(address)")
    }
  }

  private func judge(stopped: Int? = nil) {
    docker.adapter.connect()
    world.wait("all containers to run") {
      docker.adapter.isIdle && docker.all.allSatisfy { ($0.run == nil) == ($0.number == stopped) }
    }
    let unstable: Set<String> = docker.adapter.unstableNames
    var outcome: [String] = []
    for container in docker.all.sorted(by: { $0.name < $1.name }) {
      guard let run = container.run else { continue }
      let isNamed: Bool = unstable.contains(container.name)
      if isNamed, docker.version >= 29 || container.endpoint?.address != nil {
        world.fail("\(container.name) can be known, and is called unstable")
      }
      if !isNamed, let before = promised[container.application], before != run.address {
        world.fail("\(container.name) has moved from \(before) to \(run.address)")
      }
      promised[container.application] = isNamed ? nil : run.address
      checkClients(reach: container.name, at: run.address, run.station)
      if !seen.contains(run.address) { seen.append(run.address) }
      let place: Int = seen.firstIndex(of: run.address) ?? 0
      outcome.append("\(container.name):\(container.application):\(place):\(isNamed)")
    }
    script.append("agree \(outcome.joined(separator: " "))")
    if let run = quadlet.run {
      checkClients(reach: SimulatedQuadlet.name, at: run.address, run.station)
    }
    let present = Set(docker.all.map(\.name))
    for name in (1...nameCount).map({ "app\($0)" }) where !present.contains(name) {
      world.wait("the end of the name \(name)") { cluster.vps.lookUp(name).isEmpty }
    }
    if let problem = cluster.home.daemon?.dispatcher.reconciler.problems.first {
      world.fail(problem.message)
    }
  }

  private func checkClients(reach name: String, at address: IPv4Address, _ station: Int) {
    for host in [cluster.vps, cluster.cabin] {
      world.wait("\(name) at \(address), not \(host.lookUp(name)), on host \(host.number)") {
        host.lookUp(name) == ["\(address)"]
      }
    }
    world.wait("frames to \(name)") {
      cluster.arrivals(from: cluster.proxy, to: station) == [1, 1]
    }
  }
}

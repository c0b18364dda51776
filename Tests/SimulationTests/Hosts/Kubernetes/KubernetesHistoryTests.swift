// SPDX-License-Identifier: Apache-2.0

import IPAMAPI
import Inet
import TestSupport
import Testing

@testable import ControlPlane
@testable import weft_kube

/// Nodes join, are hidden by a firewall, are deleted, reset or come from another cluster, while the
/// API server is down at times.
@Suite struct KubernetesHistoryTests {
  @Test(arguments: HostWorldRun.seeds(usually: 3, inSoak: 200))
  func noTwoPodsShareAnAddressAndEveryNodeRecovers(run: HostWorldRun) {
    let history = KubernetesHistory(seed: run.seed)
    history.play(steps: 40)
    history.heal()
    history.world.expectSound("KubernetesHistoryTests", run)
  }
}

private final class KubernetesHistory {
  let world: HostWorld
  private var nodes: [SimulatedNode] = []
  /// The cluster that most machines join, and another one on a separate network.
  private var clusters: [SimulatedAPIServer] = []
  private var clusterCount = 0
  /// The numbers of the machines that reach only the API server.
  private var hidden: Set<Int> = []
  /// The share of requests and responses that are lost, in percent.
  private var lossPercent = 0

  init(seed: UInt64) {
    world = HostWorld(seed: seed)
    nodes = (0..<4).map { _ in SimulatedNode(in: world) }
    clusters = [makeCluster(), makeCluster()]
    for node in nodes { node.onDivision = { [unowned self, unowned node] in checkDivision(node) } }
    let first = nodes.prefix(1 + chance(3))
    for node in first { node.register(in: clusters[0]) }
    rewire()
    if chance(4) == 0 {
      for node in first { node.startOld() }
      world.pass(.seconds(10))
    }
  }

  private func chance(_ count: Int) -> Int { world.random.number(below: count) }

  private func makeCluster() -> SimulatedAPIServer {
    clusterCount += 1
    let server = SimulatedAPIServer(identity: "c\(clusterCount)")
    server.passes = { [unowned self] in
      // Other nodes act between the requests of one.
      if chance(4) == 0 { nodes[chance(nodes.count)].step() }
      return chance(100) >= lossPercent
    }
    return server
  }

  private func members(of cluster: SimulatedAPIServer?) -> [SimulatedNode] {
    nodes.filter { $0.cluster != nil && $0.cluster === cluster }
  }

  private func rewire() {
    for node in nodes {
      let number = node.machine.number
      let network = node.cluster === clusters[0] ? 0 : 1
      node.machine.side = hidden.contains(number) ? 2 + number : network
    }
    world.cutSides()
  }

  // MARK: Faults

  func play(steps: Int) {
    for _ in 0..<steps where world.problem == nil {
      change(nodes[chance(nodes.count)])
      rewire()
      pass(seconds: chance(5) == 0 ? chance(50) : chance(4), startsPods: true)
    }
  }

  private func change(_ node: SimulatedNode) {
    guard node.cluster != nil else { return node.register(in: clusters[chance(5) == 0 ? 1 : 0]) }
    switch chance(20) {
    case 0..<3:
      world.log.record("\(node.name) is hidden")
      hidden.insert(node.machine.number)
    case 3..<6:
      world.log.record("\(node.name) is not hidden")
      hidden.remove(node.machine.number)
    case 6..<9: node.delete()
    case 9: node.powerOff()
    case 10, 11: node.powerOn()
    case 12, 13: node.endPod()
    case 14: node.reimage()
    case 15: reset()
    case 16: node.cluster?.emptyRecord()
    default:
      lossPercent = [0, 0, 0, 20, 100][chance(5)]
      world.log.record("the API server loses \(lossPercent) %")
    }
  }

  /// `kubeadm reset` on all nodes, and a new cluster, which some of them join at once.
  private func reset() {
    let former = members(of: clusters[0])
    for node in former { node.delete() }
    clusters[0] = makeCluster()
    for node in former where chance(2) == 0 { node.register(in: clusters[0]) }
  }

  private func pass(seconds: Int, startsPods: Bool) {
    for _ in 0..<seconds where world.problem == nil {
      for node in nodes.shuffled(using: &world.random) {
        node.step()
        if startsPods, chance(2) == 0, node.pods.count < 40 { node.startPod() }
        if startsPods, chance(60) == 0 { node.endPods() }
      }
      world.pass(.seconds(1))
      checkAddresses()
    }
  }

  // MARK: Judgement

  private func checkAddresses() {
    for cluster in clusters {
      var users: [IPv4Address: String] = [:]
      for node in members(of: cluster) {
        for address in node.pods.keys {
          guard let other = users.updateValue(node.name, forKey: address) else { continue }
          return world.fail("pods on \(other) and \(node.name) have \(address)")
        }
      }
    }
  }

  private func checkDivision(_ founder: SimulatedNode) {
    guard let other = members(of: founder.cluster).first(where: { $0.hasRing || !$0.pods.isEmpty })
    else { return }
    world.fail("\(founder.name) divides the range again, beside \(other.name)")
  }

  /// Ends all faults, and expects that each node starts a pod, with no command.
  func heal() {
    world.log.record("all faults end")
    hidden = []
    lossPercent = 0
    rewire()
    let all = nodes.filter { $0.cluster != nil }
    for node in all {
      if node.isOld { node.endPod() }
      node.powerOn()
      node.endPods()
    }
    for _ in 0..<300 where world.problem == nil && all.contains(where: \.pods.isEmpty) {
      for node in all where node.pods.isEmpty { node.startPod() }
      pass(seconds: 1, startsPods: false)
    }
    guard let stuck = all.first(where: \.pods.isEmpty) else { return }
    let report = stuck.machine.daemon?.dispatcher.allocationReport()
    world.fail("\(stuck.name) starts no pod: \(report?.waiting.first?.reason ?? "no request")")
  }
}

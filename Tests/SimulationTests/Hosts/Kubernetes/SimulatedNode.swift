// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import Foundation
import IPAM
import IPAMAPI
import IPAMComponents
import Inet
import Mesh
import Presence
import TestSupport

@testable import Components
@testable import ControlPlane
@testable import weft_kube

/// A machine that runs Weft's pod: a real control plane, and the decisions of `weft-kube`.
final class SimulatedNode {
  /// Small, so that a range with two owners soon yields a duplicate address.
  static let range: IPv4Prefix = read("10.32.0.0/24")
  private static let grace: Duration = .seconds(20)

  let machine: HostWorld.Machine
  /// Nil unless the machine has a Node there.
  private(set) var cluster: SimulatedAPIServer?
  /// Whether the pod is of 0.7.0, which votes.
  private(set) var isOld = false
  /// Whether the machine is on.
  private(set) var isRunning = false
  /// The holders of the addresses of running pods.
  private(set) var pods: [IPv4Address: String] = [:]
  /// Called when this node divides the range.
  var onDivision: () -> Void = {}

  private unowned let world: HostWorld
  private let epoch: ContinuousClock.Instant = .now
  /// The state of `weft-kube follow`; nil until `prepare` has finished.
  private var follower: (founder: NetworkFounder, departures: DeletedNodeTracker)?
  private var watched: [String: ClusterNode] = [:]
  /// Whether `weft-kube` is waiting for a response.
  private var isBlocked = false
  /// Nil once the store has an owner.
  private var clusterOfOldStore: SimulatedAPIServer?
  private var registrationCount = 0
  private var podCount = 0

  init(in world: HostWorld) {
    self.world = world
    machine = world.add { _ in }
  }

  var name: String { "node\(machine.number)" }
  var hasRing: Bool { machine.daemon?.dispatcher.addresses?.hasRing == true }
  private var now: ContinuousClock.Instant { epoch + world.now.time }

  // MARK: What operators do

  func register(in server: SimulatedAPIServer) {
    world.log.record("\(name) joins the cluster \(server.mapping.identity)")
    // A store of 0.7.0 shows its cluster, but not that its Node has been deleted.
    if clusterOfOldStore === server { machine.disk = SimulatedDisk() }
    registrationCount += 1
    var object = ClusterNode(name: name, address: UnderlayAddress(machine.address))
    object.uid = "\(name)-\(registrationCount)"
    server.objects[name] = object
    cluster = server
    isRunning = true
  }

  /// Powers the machine off and deletes its Node. The disk stays.
  func delete() {
    powerOff()
    world.log.record("\(name) is deleted")
    cluster?.objects[name] = nil
    cluster = nil
  }

  func powerOff() {
    endPod(isDark: true)
    pods = [:]
    isRunning = false
  }

  func powerOn() { isRunning = cluster != nil }

  /// Installs the machine anew, under the same Node.
  func reimage() {
    powerOff()
    // Let the last transaction commit or fail.
    world.pass(.milliseconds(10))
    world.log.record("\(name) loses its disk")
    machine.disk = SimulatedDisk()
    powerOn()
  }

  /// Ends Weft's pod. The next one is of this version.
  func endPod(isDark: Bool = false) {
    if machine.daemon != nil { world.kill(machine, isDark: isDark) }
    follower = nil
    isOld = false
  }

  /// Starts a pod of 0.7.0, which counts the nodes and asks for a vote.
  func startOld() {
    guard let cluster else { return }
    isOld = true
    clusterOfOldStore = cluster
    cluster.objects[name]?.showsRouter = true
    startDaemon(.consensus(peerCount: cluster.objects.count), in: cluster)
    startPod()
  }

  // MARK: Pods

  /// Requests an address, which arrives in `pods`.
  func startPod() {
    guard let daemon = machine.daemon, daemon.callers.count < 3, daemon.dispatcher.addresses != nil
    else { return }
    podCount += 1
    let holder = "pod\(podCount)"
    daemon.order(.defaultSubnet, for: holder) { [unowned self] address in
      if pods.updateValue(holder, forKey: address) != nil {
        world.fail("\(name) gives \(address) out twice")
      }
    }
    world.settle(machine)
  }

  func endPods() {
    release(pods.values.sorted())
    pods = [:]
  }

  private func release(_ holders: [String]) {
    for holder in holders { machine.daemon?.dispatcher.release(nil, of: Owner(holder)) }
    world.settle(machine)
  }

  // MARK: weft-kube

  /// Runs `prepare`, or else one round of `follow`.
  func step() {
    guard isRunning, !isOld, !isBlocked, let cluster else { return }
    isBlocked = true
    var isDividing = false
    defer { isBlocked = isDividing }
    guard let dispatcher = machine.daemon?.dispatcher else { return prepare(in: cluster) }
    guard var follower, let report = dispatcher.allocationReport() else { return }
    defer { self.follower = follower }
    if world.random.number(below: 3) > 0 { watched = (try? cluster.nodes()) ?? watched }
    let peers = dispatcher.presence.connected
    let seen = NetworkFounder.Observation(range: report.range, phase: report.phase, peers: peers)
    if (try? follower.founder.advance(seen, among: watched, in: cluster, at: now)) == .divide {
      isDividing = true
      return divide()
    }
    for peer in follower.departures.due(nodes: watched.keys, shares: report.shares, at: now) {
      follower.departures.postpone(peer, at: now)
      guard let present = try? cluster.nodes(),
        !present.keys.map(cluster.mapping.peer).contains(peer),
        follower.departures.unheard(among: watched, shares: report.shares, reachable: peers)
          .isEmpty,
        let count = try? dispatcher.takeOver("\(peer.name)")
      else { continue }
      world.log.record("\(name) takes \(count) addresses over from \(peer.nickname)")
      follower.departures.settle(peer)
      world.settle(machine)
    }
  }

  private func prepare(in cluster: SimulatedAPIServer) {
    let entry = NetworkEntry(
      node: name, wantedRange: Self.range, votes: false, chooser: RangeChooser())
    guard case .entered(Self.range, _)? = try? entry.run(in: cluster) else { return }
    let owner = StoreOwner(
      id: cluster.objects[name]?.uid ?? "", name: cluster.mapping.peer(of: name).name)
    let relation = try? owner.relation(to: machine.disk.state, from: "disk")
    if relation != .own, relation != .blank {
      world.log.record("\(name) sets its store aside")
      machine.disk = SimulatedDisk()
    }
    _ = machine.disk.write([owner.record])
    clusterOfOldStore = nil
    startDaemon(.observer, in: cluster)
    watched = cluster.objects
    follower = (
      NetworkFounder(of: cluster.mapping, seenFrom: name, votes: false),
      DeletedNodeTracker(of: cluster.mapping, seenFrom: name, grace: Self.grace)
    )
  }

  private func startDaemon(_ start: RingBootstrap, in cluster: SimulatedAPIServer) {
    var mesh = Configuration.Mesh(nickname: name)
    mesh.name = cluster.mapping.peer(of: name).name
    mesh.setPeers(NodePeerMapping.targets(of: name, among: cluster.objects, and: []))
    machine.options.mesh = mesh
    machine.options.allocation = AllocationOptions(settings: .init(range: Self.range, start: start))
    world.start(machine)
    // As the container runtime does for the pods that have ended meanwhile.
    let holders = machine.daemon?.dispatcher.addresses?.holders.map(\.holder) ?? []
    release(holders.filter { !pods.values.contains($0) })
  }

  /// Mirrors `ControlPlane.divideRange`.
  private func divide() {
    let daemon = machine.daemon
    try? daemon?.dispatcher.withAddresses { $0.establish(at: $1, &$2) }
    world.settle(machine)
    world.after(IPAMController.ringQueryTime) { [unowned self] world in
      isBlocked = false
      guard machine.daemon === daemon, !hasRing else { return }
      world.log.record("\(name) divides the range")
      onDivision()
      try? daemon?.dispatcher.withAddresses { $0.divide(at: $1, &$2) }
      world.settle(machine)
    }
  }
}

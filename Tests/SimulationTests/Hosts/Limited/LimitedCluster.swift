// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import DNSComponents
import Forwarding
import Foundation
import IPAM
import IPAMAPI
import Inet
import Membership
import MeshAPI
import MeshComponents
import Policy
import ServiceAPI
import Store
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import IPAMComponents
@testable import Mesh
@testable import Replication

/// The members home and cabin, which only the host vps connects. It is given the network `web`.
///
/// Two seeds in four add a member office beside home, with or without a line to vps.
final class LimitedCluster {
  typealias Machine = HostWorld.Machine

  struct Failure: Error {}

  /// Marks the names, labels, policies and payloads that vps must not see.
  static let secret: String = "topsecret"
  /// Marks those of the granted network.
  static let shown: String = "ondisplay"
  static let web: IPv4Prefix = read("10.40.0.0/24")
  static let block: IPv4Prefix = read("10.40.0.224/28")
  static let closed: IPv4Prefix = read("10.41.0.0/24")

  let world: HostWorld
  /// By member, its container in `web` and its container in `closed`.
  private(set) var containers: [(web: Int, closed: Int)] = []
  /// The container of vps in `web`.
  private(set) var proxy: Int = 0
  /// The bytes on the wire, by sender and receiver.
  private(set) var sentBytes: [[Int]: Int] = [:]
  /// The frames that have reached a container or, with nil, weft0.
  private(set) var deliveries: [(host: Int, container: Int?, frame: [UInt8])] = []
  private(set) var datagramTargets: Set<[UInt8]> = []
  let tap: HostTap
  private let seed: UInt64
  private let peerNames: [String: PeerName]
  private let root: RootKey
  /// Holds the hosts' keys. It is in memory, because each change is synchronised.
  private let directory: String = "/dev/shm/weft-limited-\(uniqueNumber())"

  var home: Machine { world.machines[0] }
  var vps: Machine { world.machines[1] }
  var cabin: Machine { world.machines[2] }
  var members: [Machine] { world.machines.filter { $0 !== vps } }

  /// `peerNames` are by nickname; the others are drawn.
  init(seed: UInt64, peerNames: [String: PeerName] = [:]) {
    (self.seed, self.peerNames) = (seed, peerNames)
    world = HostWorld(seed: seed)
    root = RootKey(settings: ClusterSettings(), random: &world.random)
    tap = HostTap(world, host: 1)
    world.firstAddress = read("198.51.100.1")
    world.wire.cuts = seed % 4 == 3 ? [[0, 2], [2, 3], [1, 3]] : [[0, 2], [2, 3]]
    world.witness = { _, _ in }
    world.onDeparture = { [unowned self] in record($1, from: $0) }
    world.sessions.rewrite = { [unowned self] in tap.rewrite($1, from: $0) }
    world.sessions.onReceive = { [unowned self] end, bytes in
      guard let sender: Int = world.sessions.others[end]?.machine else { return }
      // The headers of the segment, and its acknowledgement.
      sentBytes[[sender, end.machine], default: 0] += bytes.count + 66
      sentBytes[[end.machine, sender], default: 0] += 66
      tap.read(bytes, at: end)
    }
  }

  deinit { try? FileManager.default.removeItem(atPath: directory) }

  private func record(_ departure: SimulatedEngine.Departure, from machine: Machine) {
    let bytes: [UInt8] = departure.bytes
    guard [.underlay, .sockets].contains(departure.port) else {
      let container: Int? = machine.network.container(behind: departure.interface)
      return deliveries.append((machine.number, container, bytes))
    }
    let receiver = Int(bytes[33]) - 1
    datagramTargets.insert(Array(bytes[30..<34]))
    sentBytes[[machine.number, receiver], default: 0] += bytes.count
    if receiver == 1 { tap.read(packet: bytes, from: machine.name) }
  }

  // MARK: Forming

  func form(isLimited: Bool = true) throws {
    try add("home", root.invite(Ticket.Terms(isFounding: true), random: &world.random))
    try claim("web", Self.web, on: home)
    try claim(Self.secret, Self.closed, on: home)
    try join("vps", isLimited: isLimited, at: [home])
    try join("cabin", at: [vps, home])
    if seed % 4 >= 2 { try join("office", at: [home]) }
    for member in members {
      containers.append(
        (
          try attach("\(Self.shown)\(member.number)", in: Self.web, on: member),
          try attach("\(Self.secret)\(member.number)", in: Self.closed, on: member)
        ))
    }
    try addRecords(named: Self.secret, in: Self.closed, on: cabin)
    try addProxy()
    try wait(30, "all hosts forward") { isForwarding }
  }

  private func add(_ nickname: String, _ token: Token) throws {
    let number: Int = world.machines.count
    let machine: Machine = world.add { options in
      options.mesh = Configuration.Mesh(nickname: nickname)
      options.config.mesh.name =
        peerNames[nickname] ?? PeerName(bits: world.random.next() >> 24 | 2 << 40)
      options.config.mesh.keysDirectory = "\(directory)/\(number)"
      options.config.ipam.defaultSubnet = IPv4Prefix("10.32.0.0/16")
      options.config.ipam.ipv6 = .prefix(testPrefix)
      options.allocation = AllocationOptions(options.config, routes: [])
      options.names = DNSOptions()
    }
    try FileManager.default.createDirectory(
      atPath: "\(directory)/\(number)", withIntermediateDirectories: true,
      attributes: [.posixPermissions: 0o700])
    try file(KeyFiles.token, of: machine).write(Array(token.text.utf8))
    try start(machine)
  }

  func file(_ name: String, of machine: Machine) -> PrivateFile {
    PrivateFile("\(directory)/\(machine.number)/\(name)")
  }

  func start(_ machine: Machine) throws {
    try machine.options.enrol(random: &world.random)
    world.start(machine)
  }

  private func join(_ nickname: String, isLimited: Bool = false, at hosts: [Machine]) throws {
    let terms: Ticket.Terms =
      isLimited
      ? RootKey.terms(
        limiting: nickname, expiry: nil, note: "", in: try roster, random: &world.random)
      : Ticket.Terms()
    let contacts = hosts.map { Contact($0.options.enrolment?.host, address: "\($0.address):6783") }
    let token: Token = root.invite(terms, contacts: contacts, random: &world.random)
    if isLimited { try limit(to: ["web"], on: home, invitation: Data(token.roster.bundle.bytes)) }
    try add(nickname, token)
    try wait(10, "\(nickname) joins") {
      world.machines.allSatisfy { $0.enrolment?.roster.members.count == world.machines.count }
    }
  }

  private func addProxy() throws {
    var address: IPv4Address?
    let path: String = SimulatedHost.path(of: world.containers.count)
    try request(on: vps) { _, _ in vps.daemon?.order(.subnet(Self.web), for: path) { address = $0 }
    }
    try wait(30, "vps allocates an address") { address != nil }
    proxy = try attach("proxy", in: Self.web, at: address, on: vps)
  }

  // MARK: Commands

  var roster: Roster { get throws { try #require(home.enrolment).roster } }

  func request(on machine: Machine, _ body: (Dispatcher, inout EventOutbox) throws -> Void) throws {
    guard let dispatcher: Dispatcher = machine.daemon?.dispatcher else { throw Failure() }
    try dispatcher.run { try body(dispatcher, &$0) }
    world.settle(machine)
  }

  func claim(_ name: String, _ subnet: IPv4Prefix, on machine: Machine) throws {
    try request(on: machine) { dispatcher, outbox in
      dispatcher.addresses?.establish(at: world.now, &outbox)
      _ = try dispatcher.networks?.claim(name, at: subnet, at: world.now, &outbox)
      dispatcher.networks?.setPodmanSubnet(subnet, of: name, at: world.now, &outbox)
    }
  }

  func limit(to networks: [String], on machine: Machine, invitation: Data? = nil) throws {
    var wanted = LimitRequest(host: "vps", networks: networks)
    wanted.invitation = invitation
    try request(on: machine) { try $0.limit(wanted, &$1) }
  }

  func removeVPS() throws {
    let change = root.remove([try #require(vps.enrolment).host], from: try roster)
    let bundle = RecordBundle(cluster: root.cluster, records: change.records)
    try request(on: home) { try $0.members?.publish(bundle.bytes, &$1) }
    world.pass(HostWorld.keyFileDelay)
  }

  @discardableResult
  func attach(
    _ name: String, in subnet: IPv4Prefix, at address: IPv4Address? = nil, on machine: Machine,
    _ change: (inout SimulatedContainer) -> Void = { _ in }
  ) throws -> Int {
    var new = SimulatedContainer(number: world.containers.count)
    new.address = address ?? IPv4Address(bits: subnet.network.bits + 10 + UInt32(new.number))
    (new.name, new.labels) = (name, ["app": "label-\(name)"])
    (new.mac, new.isIsolated) = (new.mac.withPrefix(machine.options.macPrefix), seed % 3 == 0)
    change(&new)
    world.containers.append(new)
    machine.network.containers.insert(new.number)
    world.attach(
      new.number, with: IPv4Prefix(new.address, clamping: subnet.length), to: machine,
      of: try #require(machine.daemon))
    return new.number
  }

  /// Creates a policy that selects no container, and a service.
  func addRecords(named name: String, in subnet: IPv4Prefix, on machine: Machine) throws {
    let json =
      #"{"metadata": {"name": "\#(name)"}, "spec": {"podSelector": {"matchNames": ["x"]}}}"#
    let policy = try JSONDecoder().decode(NetworkPolicy.self, from: Data(json.utf8))
    var service = BalancedService(name: name)
    service.ports = [try #require(PortMapping(rawValue: "80:80/udp"))]
    service.replicas = [try #require(ReplicaSelector(rawValue: "app=\(name)"))]
    let address = IPv4Prefix(IPv4Address(bits: subnet.network.bits + 99), clamping: subnet.length)
    try request(on: machine) { dispatcher, _ in
      try dispatcher.write(.policy, ["default/\(name)": ReplicatedRecord.body(policy)])
      try dispatcher.create(service, at: address)
    }
  }

  // MARK: Checks

  func check(_ isTrue: Bool, _ claim: @autoclosure () -> String) throws {
    if !isTrue { world.fail("not true: \(claim())") }
    if world.problem != nil { throw Failure() }
  }

  func wait(_ seconds: Int, _ claim: String, until isTrue: () -> Bool) throws {
    let end: MeshInstant = world.now.advanced(by: .seconds(seconds))
    while !isTrue() {
      try check(world.now < end, "\(claim) within \(seconds) s")
      world.pass(.milliseconds(250))
    }
  }

  func builder(from source: Int, to destination: Int) -> FrameBuilder {
    let (from, to) = (world.containers[source], world.containers[destination])
    return FrameBuilder(
      sourceMAC: from.mac, destinationMAC: to.mac, source: from.address, destination: to.address)
  }

  /// Sends an ARP request and a datagram, and returns how often each has arrived.
  func arrivals(from source: Int, to destination: Int) -> [Int] {
    let builder: FrameBuilder = builder(from: source, to: destination)
    let mark = Array("payload-\(world.containers[source].name)".utf8)
    let frames: [[UInt8]] = [
      builder.arpRequest() + mark, builder.udp(sourcePort: 1, destinationPort: 2, payload: mark),
    ]
    return frames.map { frame in
      let start: Int = deliveries.count
      world.enter(frame, from: source)
      world.pass(.milliseconds(35))
      return deliveries[start...].count { $0.container == destination && $0.frame == frame }
    }
  }

  /// Whether floods and unicasts arrive once, in both directions.
  func connects(_ one: Int, _ other: Int) -> Bool {
    arrivals(from: one, to: other) == [1, 1] && arrivals(from: other, to: one) == [1, 1]
  }

  func separates(_ one: Int, _ other: Int) -> Bool {
    arrivals(from: one, to: other) == [0, 0] && arrivals(from: other, to: one) == [0, 0]
  }

  var connectsMembers: Bool {
    containers.allSatisfy { one in
      containers.allSatisfy { $0.closed <= one.closed || connects($0.closed, one.closed) }
    }
  }

  var isForwarding: Bool { connectsMembers && containers.allSatisfy { connects($0.web, proxy) } }
}

extension HostWorld.Machine {
  var name: PeerName { options.peerName }
  var mesh: MeshStateMachine? { field("machine", of: daemon?.dispatcher.peers) }
  var allocators: AllocatorSet? {
    (field("book", of: daemon?.dispatcher.addresses) as AddressBook?)?.allocator
  }
  var enrolment: Enrolment? { field("enrolment", of: daemon?.dispatcher.members) }

  func lookUp(_ name: String) -> [String] { daemon?.dispatcher.names?.lookUp(name) ?? [] }

  /// Copies a component's private state, as root on the host could.
  private func field<Value>(_ label: String, of component: AnyObject?) -> Value? {
    component.flatMap { Mirror(reflecting: $0).descendant(label) as? Value }
  }
}

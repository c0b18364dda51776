// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import Foundation
import IPAM
import IPAMAPI
import Inet
import Membership
import Mesh
import MeshAPI
import MeshComponents
import ServiceAPI
import Store
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import IPAMComponents

/// Permanent hosts, and ephemeral ones that come and go beside them.
final class AutoscaledCluster {
  typealias Machine = HostWorld.Machine

  struct Failure: Error {}

  struct Backup {
    fileprivate let disk: SimulatedDisk
    fileprivate let files: [String: [UInt8]]
  }

  /// In seconds.
  static let term: Int = 10

  let world: HostWorld
  let range: IPv4Prefix
  private(set) var permanent: [Machine] = []
  private let root: RootKey
  /// Holds the hosts' keys. It is in memory, because each change is synchronised.
  private let directory: String = "/dev/shm/weft-ephemeral-\(uniqueNumber())"

  /// Forms the cluster and runs `body`. A failure is reported with the hosts' logs.
  static func run(
    _ test: String, seed: UInt64 = testSeed(), range: String = "10.32.0.0/24", permanent: Int = 1,
    _ body: (AutoscaledCluster) throws -> Void
  ) {
    let cluster = AutoscaledCluster(seed: seed, range: read(range))
    do {
      for _ in 0..<permanent { try cluster.addPermanent() }
      try body(cluster)
    } catch {
      cluster.world.fail("\(error)")
    }
    for machine in cluster.world.living where cluster.world.problem != nil {
      let loans: [String] = machine.loans.map { "\($0.range) \($0.bytes[14...].prefix(10))" }
      cluster.world.log.record(
        "host \(machine.number) is \(machine.name): \(loans) \(machine.problems) "
          + "\(machine.daemon?.dispatcher.allocationReport()?.waiting.map(\.reason) ?? [])")
    }
    cluster.world.expectSound(test, HostWorldRun(seed: seed))
    try? FileManager.default.removeItem(atPath: cluster.directory)
  }

  private init(seed: UInt64, range: IPv4Prefix) {
    self.range = range
    world = HostWorld(seed: seed)
    root = RootKey(settings: ClusterSettings(), random: &world.random)
    world.witness = { _, _ in }
    Self.learnAddresses(in: world)
  }

  /// Records the members' addresses each second, as `ControlPlane` does.
  private static func learnAddresses(in world: HostWorld) {
    for machine in world.living {
      guard let host = machine.daemon?.dispatcher, host.members?.needsAddresses == true,
        let mesh: MeshReport = host.meshReport()
      else { continue }
      host.run { host.members?.learnAddresses(from: mesh, &$0) }
      world.settle(machine)
    }
    world.after(.seconds(1), learnAddresses)
  }

  // MARK: Hosts

  func isPermanent(_ machine: Machine) -> Bool { machine.number < permanent.count }

  private func addPermanent() throws {
    permanent.append(try add(invite(Ticket.Terms(isFounding: permanent.isEmpty))))
    try wait(10, "the permanent hosts meet") {
      permanent.allSatisfy { $0.enrolment?.roster.members.count == permanent.count }
    }
    try runContainer(on: permanent[permanent.count - 1])
  }

  /// By default, returns a token for ephemeral hosts.
  func invite(_ terms: Ticket.Terms = Ticket.Terms(isReusable: true, term: term)) -> Token {
    let contacts: [Contact] = permanent.map {
      Contact($0.options.enrolment?.host, address: "\($0.address):6783")
    }
    return invite(terms, contacts: contacts)
  }

  func invite(_ terms: Ticket.Terms, contacts: [Contact]) -> Token {
    root.invite(terms, contacts: contacts, random: &world.random)
  }

  func add(_ token: Token? = nil, named name: PeerName? = nil) throws -> Machine {
    let number: Int = world.machines.count
    let machine: Machine = world.add { options in
      options.mesh = Configuration.Mesh(nickname: "host\(number)")
      options.config.mesh.name = name ?? PeerName(bits: world.random.next() >> 24 | 2 << 40)
      options.config.mesh.keysDirectory = "\(directory)/\(number)"
      options.config.ipam.range = .network(range)
      options.allocation = AllocationOptions(options.config, routes: [])
      options.names = DNSOptions()
    }
    try FileManager.default.createDirectory(
      atPath: "\(directory)/\(number)", withIntermediateDirectories: true,
      attributes: [.posixPermissions: 0o700])
    try PrivateFile("\(directory)/\(number)/\(KeyFiles.token)")
      .write(Array((token ?? invite()).text.utf8))
    try start(machine)
    return machine
  }

  func start(_ machine: Machine) throws {
    try machine.options.enrol(random: &world.random)
    world.start(machine)
  }

  /// Shuts an ephemeral host down for good.
  func depart(_ machine: Machine) throws {
    for (order, _) in machine.daemon?.callers ?? [] { machine.daemon?.cancel(order) }
    world.emit(.retiring, to: machine)
    world.pass(.milliseconds(20))
    try request(on: machine) { $0.members?.sayFarewell(&$1) }
    world.pass(.milliseconds(50))
    world.kill(machine, isDark: false)
    world.kill(machine, isDark: true)
  }

  /// Cuts hosts off from all others, or with none ends the partition.
  func cutOff(_ machines: [Machine]) {
    world.log.record("cut off: \(machines.map(\.number))")
    for one in world.machines { one.side = machines.contains { $0 === one } ? 1 : 0 }
    world.cutSides()
  }

  func withdrawToken(of machine: Machine) throws {
    let roster: Roster = try #require(permanent[0].enrolment).roster
    let host: HostIdentity = try #require(roster.members(named: machine.name).first)
    let records = roster.tickets(of: host).flatMap { root.withdraw($0, in: roster) }
    let bundle = RecordBundle(cluster: root.cluster, records: records)
    try request(on: permanent[0]) { try $0.members?.publish(bundle.bytes, &$1) }
  }

  /// Does what `weft remove` does on the first host, except for taking the ranges over.
  func remove(_ machine: Machine) throws {
    world.log.record("host \(machine.number) is removed")
    let host: HostIdentity = try #require(machine.options.enrolment).host
    let change = root.remove([host], from: try #require(permanent[0].enrolment).roster)
    let bundle = RecordBundle(cluster: root.cluster, records: change.records)
    world.log.excused.insert(machine.number)
    try request(on: permanent[0]) { try $0.members?.publish(bundle.bytes, &$1) }
    world.pass(HostWorld.keyFileDelay)
  }

  /// The contents of the host's key directory, by path.
  func files(of machine: Machine) throws -> [String: [UInt8]] {
    let path: String = "\(directory)/\(machine.number)"
    return try FileManager.default.contentsOfDirectory(atPath: path).reduce(into: [:]) {
      $0["\(path)/\($1)"] = FileManager.default.contents(atPath: "\(path)/\($1)").map(Array.init)
    }
  }

  func backUp(_ machine: Machine) throws -> Backup {
    Backup(disk: machine.disk, files: try files(of: machine))
  }

  func restore(_ machine: Machine, from backup: Backup) throws {
    world.kill(machine, isDark: true)
    world.log.record("host \(machine.number) is restored")
    machine.disk = backup.disk
    for path in try files(of: machine).keys { try FileManager.default.removeItem(atPath: path) }
    for (path, bytes) in backup.files { try PrivateFile(path).write(bytes) }
    try start(machine)
  }

  func request(on machine: Machine, _ body: (Dispatcher, inout EventOutbox) throws -> Void) throws {
    guard let dispatcher: Dispatcher = machine.daemon?.dispatcher else { throw Failure() }
    try dispatcher.run { try body(dispatcher, &$0) }
    world.settle(machine)
  }

  // MARK: Containers

  private func order(
    _ wanted: AddressArgument, for holder: String, on machine: Machine,
    then: @escaping (IPv4Address) -> Void
  ) throws {
    try request(on: machine) { _, _ in machine.daemon?.order(wanted, for: holder, then: then) }
  }

  @discardableResult
  func obtain(
    _ wanted: AddressArgument = .defaultSubnet, for holder: String, on machine: Machine
  ) throws -> IPv4Prefix {
    var address: IPv4Address?
    try order(wanted, for: holder, on: machine) { address = $0 }
    try wait(12, "\(holder) gets an address") { address != nil }
    return IPv4Prefix(try #require(address), clamping: range.length)
  }

  @discardableResult
  func createService(_ name: String, on machine: Machine) throws -> IPv4Address {
    var service = BalancedService(name: name)
    service.ports = [try #require(PortMapping(rawValue: "80:80/udp"))]
    service.replicas = [try #require(ReplicaSelector(rawValue: "app=\(name)"))]
    let prefix: IPv4Prefix = try obtain(for: Owner.service(name).description, on: machine)
    try request(on: machine) { dispatcher, _ in try dispatcher.create(service, at: prefix) }
    return prefix.address
  }

  /// The container is attached once it has an address. Every second one is isolated.
  @discardableResult
  func startContainer(
    on machine: Machine, at wanted: AddressArgument = .defaultSubnet
  ) throws
    -> Int
  {
    let number: Int = world.containers.count
    world.containers.append(SimulatedContainer(number: number))
    world.containers[number].isIsolated = number % 2 == 0
    try order(wanted, for: SimulatedHost.path(of: number), on: machine) {
      [unowned world, unowned machine, range] address in
      guard let daemon = machine.daemon, daemon.dispatcher.members?.isRemoved != true else {
        return
      }
      world.containers[number].address = address
      machine.network.containers.insert(number)
      let prefix = IPv4Prefix(address, clamping: range.length)
      world.attach(number, with: prefix, isAllocated: true, to: machine, of: daemon)
    }
    return number
  }

  @discardableResult
  func runContainer(on machine: Machine, at wanted: AddressArgument = .defaultSubnet) throws -> Int
  {
    let number: Int = try startContainer(on: machine, at: wanted)
    try wait(12, "container \(number) starts") { world.containers[number].host != nil }
    return number
  }

  func address(of container: Int) -> AddressArgument {
    .address(IPv4Prefix(world.containers[container].address, clamping: range.length))
  }

  /// Has the containers send a broadcast at the same moment, and returns who has heard each.
  func audiences(of senders: [Int]) -> [Int: Set<Int>] {
    var (frames, heard): ([[UInt8]: Int], [Int: Set<Int>]) = ([:], [:])
    world.witness = { container, bytes in
      if let sender = frames[bytes] { heard[sender, default: []].insert(container) }
    }
    for sender in senders.map({ world.containers[$0] }) {
      let frame: [UInt8] = FrameBuilder(
        sourceMAC: sender.mac, destinationMAC: .broadcast, source: sender.address,
        destination: range.broadcast
      ).udp(sourcePort: 1, destinationPort: 2, payload: Array("probe at \(world.now)".utf8))
      frames[frame] = sender.number
      world.enter(frame, from: sender.number)
    }
    world.pass(.milliseconds(15))
    return heard
  }

  func connects(_ containers: Int...) -> Bool {
    let heard: [Int: Set<Int>] = audiences(of: containers)
    return containers.allSatisfy { heard[$0]?.union([$0]).isSuperset(of: containers) == true }
  }

  // MARK: Checks

  func check(_ isTrue: Bool, _ claim: @autoclosure () -> String) throws {
    if !isTrue { world.fail("not true: \(claim())") }
    if world.problem != nil { throw Failure() }
  }

  func wait(_ seconds: Int, _ claim: String, until isTrue: () throws -> Bool) throws {
    let end: MeshInstant = world.now.advanced(by: .seconds(seconds))
    var step: Duration = .milliseconds(10)
    while try !isTrue() {
      try check(world.now < end, "\(claim) within \(seconds) s")
      world.pass(step)
      step = min(step * 2, .milliseconds(500))
    }
  }

  func waitForEndOfLoans(to borrower: Machine, at lender: Machine) throws {
    try wait(120, "the loans to host \(borrower.number) end") { !lender.knowsLoan(to: borrower) }
  }
}

extension HostWorld.Machine {
  var loans: [Loan] {
    let keeper: Any? = daemon?.dispatcher.addresses.flatMap {
      Mirror(reflecting: $0).descendant("loans")
    }
    return (keeper as? LoanKeeper)?.exchange.loans ?? []
  }

  var problems: [Problem] { daemon?.dispatcher.allocationReport()?.codedProblems ?? [] }

  func reports(_ code: ProblemCode) -> Bool { problems.contains { $0.code == code } }

  func knowsLoan(to borrower: HostWorld.Machine) -> Bool {
    allocators?.borrowers.contains(borrower.name) == true
  }
}

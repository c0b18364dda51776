// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ContainerComponents
import ContainerRuntimeAPI
import HostAPI
import Inet
import Mesh
import Policy
import TestSupport

@testable import DockerProxy

/// A model of Docker on one host, with one Weft network.
final class SimulatedDocker {
  /// What Docker stores of an endpoint.
  struct Endpoint {
    var address: IPv4Address?
    var options: [String: String] = [:]
    var fixedMAC: MACAddress?
  }

  struct Run {
    /// The index in `HostWorld.containers`.
    let station: Int
    let address: IPv4Address
    let mac: MACAddress
    let sandbox: String
  }

  struct Container {
    let number: Int
    let fullID: String
    let firstName: String
    let application: String
    let policy: String
    var name: String
    var endpoint: Endpoint?
    var hasProxySettings: Bool
    var run: Run?
    var hasRun = false
    /// A start holds the container's lock.
    var isStarting = false
    var isRestarting = false
    var startError = ""
    var exitCode = 0
    var wasStoppedAfterFailure = false
  }

  /// The major version.
  let version: Int
  let world: HostWorld
  let machine: HostWorld.Machine
  let pool: NetworkPool
  private(set) lazy var adapter = SimulatedAdapter(self)
  var containers: [Int: Container] = [:]
  private(set) var createdCount = 0
  /// False while Docker itself starts.
  private(set) var isAnswering = true
  /// The labels of all containers.
  var labels: [String: String] = [:]
  var onStart: (_ application: String, IPv4Address) -> Void = { _, _ in }
  private var inspected: Container?

  init(version: Int, on machine: HostWorld.Machine, in world: HostWorld, subnet: IPv4Prefix) {
    (self.version, self.machine, self.world) = (version, machine, world)
    pool = NetworkPool(subnet: subnet, range: subnet)
  }

  var all: [Container] { containers.values.sorted { $0.number < $1.number } }

  // MARK: The API

  /// Returns when Docker has answered. A failed start fails the run.
  func perform(_ call: DockerCall, isProxied: Bool) {
    world.log.record("\(isProxied ? "proxy" : "Docker"): \(call)")
    switch call {
    case .create(let name, let application, let policy, let source):
      let number: Int = createdCount
      createdCount += 1
      let isCopy: Bool = source != .fresh && inspected?.hasProxySettings == true
      var endpoint: Endpoint = settings(from: source)
      if isProxied { endpoint = marked(endpoint, name ?? "nonce\(number)", nil, isOfCopy: isCopy) }
      let own: String = name ?? "generated-\(number)"
      containers[number] = Container(
        number: number, fullID: Self.fullID(number), firstName: own, application: application,
        policy: policy, name: own, endpoint: endpoint, hasProxySettings: isProxied || isCopy)
      adapter.report(changeOf: number)
    case .inspect(let number): inspected = containers[number]
    case .start(let number):
      start(number) { [world] in if let error = $0 { world.fail("no start: \(error)") } }
      awaitStarts()
    case .stop(let number):
      let hasFailed: Bool = containers[number]?.startError.isEmpty == false
      containers[number]?.wasStoppedAfterFailure = isProxied && hasFailed
      end(number)
    case .remove(let number):
      containers[number] = nil
      adapter.report(changeOf: number)
    case .rename(let number, let name):
      containers[number]?.name = name
      adapter.report(changeOf: number)
    case .disconnect(let number):
      containers[number]?.endpoint = nil
      adapter.report(changeOf: number)
    case .connect(let number, let source):
      var endpoint: Endpoint = settings(from: source)
      if isProxied, let own = containers[number] {
        endpoint = marked(endpoint, own.name, own.fullID, isOfCopy: source != .fresh)
      }
      if version < 29 { endpoint.fixedMAC = nil }
      // Docker sends no event for a stopped container.
      containers[number]?.endpoint = endpoint
    case .crash(let number):
      containers[number]?.isRestarting = true
      end(number)
      world.pass(.milliseconds(100))
      start(number) { _ in }
      awaitStarts()
    case .pause(let milliseconds): world.pass(.milliseconds(milliseconds))
    }
  }

  static func fullID(_ number: Int) -> String {
    String(0xD000_0000_0000 + number, radix: 16) + String(repeating: "0", count: 52)
  }

  static func number(of id: String) -> Int { (Int(id, radix: 16) ?? 0) - 0xD000_0000_0000 }

  private func settings(from source: DockerCall.Source) -> Endpoint {
    guard source != .fresh, let original = inspected?.endpoint else { return Endpoint() }
    return Endpoint(
      address: original.address, options: source == .form ? [:] : original.options,
      fixedMAC: source == .copy && version >= 25 ? inspected?.run?.mac : nil)
  }

  /// Runs the proxy's own code.
  private func marked(_ old: Endpoint, _ name: String, _ id: String?, isOfCopy: Bool) -> Endpoint {
    var json: JSONValue = .object(["DriverOpts": .object(old.options.mapValues { .text($0) })])
    json["IPAMConfig"]["IPv4Address"] = .text(old.address?.description ?? "")
    json["MacAddress"] = .text(old.fixedMAC?.description ?? "")
    let marker = EndpointMarker(reserve: { [self] request in
      var answer: Result<IPv4Address, ServiceError>?
      adapter.tell { $0.addresses.reserve(request, in: pool) { answer = $0 } }
      world.wait("a reservation") { answer != nil }
      return try answer?.get()
    })
    var warnings: [String] = []
    let request = AddressReservationRequest(
      network: "web", name: DockerName.permanent(name), container: id)
    json = marker.mark(json, request, isOfCopy: isOfCopy, warnings: &warnings)
    if let warning = warnings.first { world.fail(warning) }
    var new: Endpoint = old
    new.address = IPv4Address(json["IPAMConfig"]["IPv4Address"].string ?? "")
    if case .object(let all) = json["DriverOpts"] { new.options = all.compactMapValues(\.string) }
    return new
  }

  // MARK: Starts and ends

  func awaitStarts() { world.wait("a start") { !containers.values.contains(where: \.isStarting) } }

  /// Calls the drivers as Docker does, and then `done` with the error, if any.
  func start(_ number: Int, _ done: @escaping (String?) -> Void) {
    guard let container = containers[number], container.run == nil, !container.isStarting else {
      return done(nil)
    }
    containers[number]?.isStarting = true
    let finish: (String?) -> Void = { [unowned self] error in
      containers[number]?.isStarting = false
      containers[number]?.isRestarting = false
      containers[number]?.startError = error ?? ""
      world.log.record("\(container.name): \(error ?? "runs")")
      // A failed start has no event.
      if error == nil { adapter.report(changeOf: number) }
      done(error)
    }
    guard machine.daemon != nil else {
      return finish("dial unix /run/docker/plugins/weft.sock: connect: connection refused")
    }
    let mac: MACAddress =
      container.endpoint?.fixedMAC ?? MACAddress(bits: world.random.next() >> 24 | 2 << 40)
    let request = EndpointAddressRequest(
      pool: pool, mac: mac, address: container.endpoint?.address,
      name: version >= 29 ? container.name : nil)
    adapter.request(request) { [unowned self] result in
      do {
        try join(container, at: try result.get(), with: mac)
        finish(nil)
      } catch {
        if case .success(let address) = result { adapter.tell { $0.addresses.release(address) } }
        finish("remote: \(DockerContainers.refusalPrefix)\(ServiceError(error).message)")
      }
    }
  }

  private func join(_ container: Container, at address: IPv4Address, with mac: MACAddress) throws {
    let digits = String(0x1000_0000 + world.containers.count, radix: 16)
    let sandbox = "/var/run/docker/netns/\(digits)0000"
    let station: Int = world.addStation(at: sandbox, address, mac, on: machine)
    let request = AttachRequest(
      netns: sandbox, addresses: [.address(IPv4Prefix(address, clamping: pool.subnet.length))],
      mac: mac, interface: "ethwe0", isolated: true)
    if let endpoint = DockerEndpoint(digits) { try adapter.join(endpoint, request, container) }
    containers[container.number]?.run = Run(
      station: station, address: address, mac: mac, sandbox: sandbox)
    containers[container.number]?.hasRun = true
    onStart(container.application, address)
  }

  private func end(_ number: Int) {
    guard let run = containers[number]?.run.take() else { return }
    containers[number]?.exitCode = 137
    machine.network.runtimePaths[run.sandbox] = nil
    world.detach(run.station, suddenly: true)
    adapter.tell { $0.addresses.release(run.address) }
    adapter.report(changeOf: number)
  }

  /// Docker sends no events while it shuts down.
  func shutDown() {
    isAnswering = false
    adapter.disconnect()
    for container in all { end(container.number) }
  }

  /// Docker starts its containers at the same time, and answers only afterwards.
  func boot() {
    for container in all.shuffled(using: &world.random) {
      containers[container.number]?.exitCode = 255
      start(container.number) { _ in }
    }
    awaitStarts()
    isAnswering = true
  }
}

extension HostWorld {
  /// Adds a namespace with a runtime's path, and returns its index in `containers`.
  func addStation(
    at path: String, _ address: IPv4Address, _ mac: MACAddress, on machine: Machine
  ) -> Int {
    var new = SimulatedContainer(number: containers.count)
    (new.address, new.mac, new.host) = (address, mac, machine.number)
    containers.append(new)
    machine.network.runtimePaths[path] = new.number
    return new.number
  }

  func wait(_ subject: @autoclosure () -> String, until isDone: () -> Bool) {
    let end: MeshInstant = now.advanced(by: .seconds(60))
    var pause: Duration = .milliseconds(5)
    while problem == nil, !isDone() {
      if now > end { fail("waited in vain for \(subject())") }
      pass(pause)
      pause = min(pause * 2, .milliseconds(500))
    }
  }
}

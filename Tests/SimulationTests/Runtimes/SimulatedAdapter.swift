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

@testable import ControlPlane

/// Stands in for `ContainerWatcher`, with delays between Docker and the reconciler.
final class SimulatedAdapter {
  /// The causes of earlier faults, which the histories must find.
  enum Defect: CaseIterable {
    /// A container is identified by the name with which it was created.
    case nameAtCreation
    /// A failed restart is recognised only by the exit codes 128 and 255.
    case failureByExitCode
  }

  /// The simulation has one thread.
  private struct Links: NamespaceLinks, @unchecked Sendable {
    unowned let machine: HostWorld.Machine

    func path(_ id: String) -> String { "/run/weft/\(Owner.linkDirectory)/\(id)" }
    func exists(_ path: String) -> Bool { machine.network.runtimePaths[path] != nil }
    func remove(_ id: String) { machine.network.runtimePaths[path(id)] = nil }

    func leads(_ id: String, to namespace: String) -> Bool {
      let paths: [String: Int] = machine.network.runtimePaths
      return exists(namespace) && paths[path(id)] == paths[namespace]
    }

    func make(_ id: String, to namespace: String) {
      machine.network.runtimePaths[path(id)] = machine.network.runtimePaths[namespace]
    }
  }

  private unowned let docker: SimulatedDocker
  var defect: Defect?
  /// The longest delay of an event, in milliseconds.
  var lateness = 10
  private(set) var effectCount = 0
  /// Identifies the open stream of events.
  private var stream: Int?
  private var streamCount = 0
  private var lastEventAt = MeshInstant(nanoseconds: 0)
  private var pendingCount = 0

  init(_ docker: SimulatedDocker) {
    self.docker = docker
    docker.world.afterTurn = { [weak self] machine in
      guard let self, machine === self.docker.machine else { return }
      for effect in machine.daemon?.dispatcher.reconciler.takeEffects() ?? [] {
        if case .audit = effect { continue }
        effectCount += 1
        soon { $0.perform(effect) }
      }
    }
  }

  private var world: HostWorld { docker.world }

  /// Whether no event or effect is under way.
  var isIdle: Bool { pendingCount == 0 && lastEventAt < world.now }

  /// Does nothing while weftd is down.
  func tell(_ body: (DockerContainers) throws -> Void) rethrows {
    guard let dispatcher = docker.machine.daemon?.dispatcher else { return }
    defer { world.settle(docker.machine) }
    try dispatcher.reconcile {
      try body($0.docker(driver: "weft", links: Links(machine: docker.machine)))
    }
  }

  private func soon(_ step: @escaping (SimulatedAdapter) -> Void) {
    pendingCount += 1
    world.after(world.milliseconds(below: 20)) { [self, run = docker.machine.incarnation] _ in
      pendingCount -= 1
      if docker.machine.daemon != nil, docker.machine.incarnation == run { step(self) }
    }
  }

  // MARK: Events

  func connect() {
    guard stream == nil else { return }
    streamCount += 1
    stream = streamCount
    tell { $0.handle(.connected(docker.all.map { DockerName.short($0.fullID) })) }
  }

  /// Loses the events that are under way, and all until the next `connect`.
  func disconnect() {
    stream = nil
    tell { $0.handle(.disconnected) }
  }

  func report(changeOf number: Int) {
    guard let stream else { return }
    lastEventAt = max(lastEventAt, world.now.advanced(by: world.milliseconds(below: lateness)))
    world.after(world.now.duration(to: lastEventAt)) { [self] _ in
      let id: String = DockerName.short(SimulatedDocker.fullID(number))
      if self.stream == stream { tell { $0.handle(.changed(id)) } }
    }
  }

  // MARK: Effects

  private func perform(_ effect: RuntimeEffect) {
    switch effect {
    case .inspect(let id):
      let container: SimulatedDocker.Container? = docker.containers[SimulatedDocker.number(of: id)]
      guard docker.isAnswering, container?.isStarting != true else {
        return soon { $0.perform(effect) }
      }
      let found: ContainerFacts? = container.map(facts)
      soon { $0.tell { $0.finishInspection(of: id, .success(found)) } }
    case .command(let command, let id):
      let number: Int = SimulatedDocker.number(of: id)
      guard docker.isAnswering, docker.containers[number]?.isStarting != true else {
        return soon { $0.perform(effect) }
      }
      let finish: (String?) -> Void = { [self] problem in
        let error: ServiceError? = problem.map { ServiceError(.unavailable, $0) }
        soon { $0.tell { $0.finishCommand(command, of: id, error: error) } }
      }
      guard case .mark(_, let name, let address) = command else {
        return docker.start(number, finish)
      }
      if let own = docker.containers[number], own.run == nil, own.endpoint != nil {
        docker.containers[number]?.endpoint = .init(
          address: address, options: [AddressMark.option: name])
        report(changeOf: number)
      }
      finish(nil)
    case .attach, .editHosts, .relist, .audit: break
    }
  }

  private func facts(of container: SimulatedDocker.Container) -> ContainerFacts {
    var facts = ContainerFacts(
      fullID: container.fullID,
      name: defect == .nameAtCreation && !container.hasRun ? container.firstName : container.name,
      phase: container.run != nil ? .running : container.isRestarting ? .changing : .stopped)
    (facts.hasRun, facts.sandbox) = (container.hasRun, container.run?.sandbox)
    facts.process = Int32(container.run?.station ?? -1) + 1
    facts.hasProxySettings = container.hasProxySettings
    facts.isNamedInRequests = docker.version >= 29
    (facts.restartPolicy, facts.exitCode) = (.init(rawValue: container.policy), container.exitCode)
    facts.wasStoppedAfterFailure = container.wasStoppedAfterFailure
    if defect != .failureByExitCode || [128, 255].contains(container.exitCode) {
      facts.startError = container.startError
    }
    facts.declaration = .init(name: container.name, labels: docker.labels, image: [:])
    facts.health = .ready
    guard let stored = container.endpoint else { return facts }
    var endpoint = ContainerFacts.Endpoint(network: "web")
    endpoint.wish = AddressWish(address: stored.address, options: stored.options)
    (endpoint.pool, endpoint.hostnames) = (docker.pool, [container.name])
    endpoint.prefix = container.run.map {
      IPv4Prefix($0.address, clamping: docker.pool.subnet.length)
    }
    (endpoint.mac, endpoint.hasFixedMAC) = (container.run?.mac, stored.fixedMAC != nil)
    facts.endpoints = [endpoint]
    return facts
  }

  // MARK: The drivers

  func request(_ request: EndpointAddressRequest, _ reply: @escaping Reply<IPv4Address>) {
    soon { [self] _ in
      var request: EndpointAddressRequest = request
      let starting: [SimulatedDocker.Container] = docker.containers.values.filter {
        $0.isStarting && $0.endpoint?.address == request.address
          && $0.name == request.name ?? $0.name
      }
      if docker.isAnswering { request.candidates = starting.map(facts) }
      tell { $0.addresses.request(request) { result in self.soon { _ in reply(result) } } }
    }
  }

  func join(
    _ endpoint: DockerEndpoint, _ request: AttachRequest, _ container: SimulatedDocker.Container
  ) throws {
    guard let address = request.addresses.first?.certain?.address else { return }
    try tell { reconciler in
      let hasMark: Bool = container.endpoint?.options[AddressMark.option] != nil
      _ = try reconciler.addresses.confirm(address, hasMark: hasMark)
      let assumed: SimulatedDocker.Container? = reconciler.container(startingWith: address)
        .flatMap { docker.containers[SimulatedDocker.number(of: $0)] }
      let found: ContainerFacts? = (docker.isAnswering ? container : assumed).map(facts)
      var starting = StartingContainer(
        fullID: found?.fullID, labels: docker.isAnswering ? .read(found?.declaration) : .unknown)
      (starting.facts, starting.endpoint) = (found, found?.endpoints.first)
      try reconciler.join(endpoint, request, mtu: nil, as: starting)
    }
  }

  /// The containers of which `weft ps` says that their addresses will change.
  var unstableNames: Set<String> {
    var reports: [AttachmentReport] = docker.machine.daemon?.dispatcher.attachmentReports() ?? []
    tell { reports = $0.identified(reports) }
    return Set(reports.filter { $0.hasUnstableAddress == true }.map(\.title))
  }
}

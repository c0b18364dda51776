// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import Config
import ContainerComponents
import ContainerRuntimeAPI
import ControlPlaneTestSupport
import Foundation
import IPAM
import IPAMComponents
import Inet
import Mesh
import TestSupport
import Testing

@testable import ControlPlane

/// Single situations on one host with the model of Docker 28.
@Suite struct ReconcilerTests {
  private let world = HostWorld(seed: testSeed())
  private let docker: SimulatedDocker

  init() throws {
    docker = try SimulatedDocker(onSingleHostIn: world)
    docker.adapter.connect()
  }

  private var dispatcher: Dispatcher? { docker.machine.daemon?.dispatcher }
  private var problems: [ProblemCode] { dispatcher?.reconciler.problems.map(\.code) ?? [] }

  private func send(_ calls: [DockerCall]) {
    for call in calls { docker.perform(call, isProxied: true) }
    world.wait("the adapter") { docker.adapter.isIdle }
    #expect(world.problem == nil)
  }

  @discardableResult
  private func run(_ name: String, policy: String = "always", ip: IPv4Address? = nil) -> Int {
    let number: Int = docker.createdCount
    let create = DockerCall.create(name: name, application: name, policy: policy, from: .fresh)
    docker.perform(create, isProxied: ip == nil)
    if let ip { docker.containers[number]?.endpoint?.address = ip }
    send([.start(container: number)])
    return number
  }

  private func withoutWeftd(_ calls: [DockerCall]) {
    world.pass(.milliseconds(10))
    world.kill(docker.machine, isDark: false)
    docker.adapter.disconnect()
    send(calls + [.pause(milliseconds: 10)])
    world.start(docker.machine)
    docker.adapter.connect()
    world.pass(.seconds(12))
  }

  /// Leaves container 0 down, because container 1 has taken its `--ip`.
  private func blockRestart() {
    let address = IPv4Address("10.32.0.9")
    send([.stop(container: run("db", ip: address))])
    run("intruder", ip: address)
    docker.start(0) { _ in }
    docker.adapter.report(changeOf: 0)
    world.pass(.seconds(10))
    #expect(problems == [.restartPending])
  }

  @Test func aRefusedRestartIsReportedUntilItIsMadeUpFor() {
    blockRestart()
    send([.stop(container: 1), .pause(milliseconds: 31_000)])
    #expect(docker.containers[0]?.run != nil && problems.isEmpty)
  }

  @Test func aStopThroughTheProxyEndsTheAttemptsForGood() {
    blockRestart()
    withoutWeftd([.stop(container: 0), .stop(container: 1)])
    #expect(docker.containers[0]?.run == nil && problems.isEmpty)
  }

  @Test func aStartThatFailedForAnotherReasonIsLeftAlone() {
    send([.stop(container: run("db"))])
    docker.containers[0]?.startError = "Bind for 0.0.0.0:80 failed: port is already allocated"
    withoutWeftd([])
    #expect(docker.containers[0]?.run == nil && problems.isEmpty)
  }

  @Test func aStaticAddressIsHeldUntilItsContainerIsRemoved() throws {
    let address = try #require(IPv4Address("10.32.0.9"))
    send([.stop(container: run("db", ip: address))])
    withoutWeftd([])
    #expect(dispatcher?.addresses?.holder(of: address) == .stoppedContainers)
    withoutWeftd([.remove(container: 0)])
    #expect(dispatcher?.addresses?.holder(of: address) == nil)
  }

  @Test func aReservationYieldsToAStaticAddressBeforeComposeStartsBoth() {
    send([.create(name: "web", application: "web", policy: "no", from: .fresh)])
    let address: IPv4Address? = docker.containers[0]?.endpoint?.address
    docker.perform(
      .create(name: "db", application: "db", policy: "no", from: .fresh), isProxied: false)
    docker.containers[1]?.endpoint?.address = address
    world.pass(.milliseconds(300))
    for number in 0...1 { docker.start(number) { #expect($0 == nil) } }
    docker.awaitStarts()
    #expect(docker.containers[1]?.run?.address == address)
  }

  @Test func aCopyWithTheMACAddressOfARunningContainerLeavesItsAddressAlone() {
    let copy = DockerCall.create(name: "copy", application: "copy", policy: "no", from: .copy)
    for call in [.inspect(container: run("db")), copy] { docker.perform(call, isProxied: false) }
    docker.start(1) { #expect($0?.contains("MAC address is in use") == true) }
    docker.awaitStarts()
    #expect(dispatcher?.addresses?.containerAddresses.map(\.name) == ["db"])
  }

  /// During the pause, weftd corrects the mark of the original, of the replacement, or of both.
  @Test(arguments: [[Updater.portainer], [.portainerForm], [.portainer, .portainerForm]], 2...5)
  func aReplacementKeepsTheAddressWhenMarksAreCorrected(tools: [Updater], pauseAt: Int) throws {
    // A duplicate has its own address, but asks for that of the original.
    let duplicate = DockerCall.create(name: "db", application: "db", policy: "no", from: .form)
    send([.inspect(container: run("web")), duplicate, .start(container: 1)])
    let address = try #require(docker.containers[1]?.run?.address)
    #expect(docker.containers[1]?.endpoint?.address != address)
    for tool in tools {
      var calls = tool.calls(replacing: try #require(docker.all.last), by: docker.createdCount)
      if tool == tools.last { calls.insert(.pause(milliseconds: 3000), at: pauseAt) }
      send(calls)
      #expect(docker.all.last?.run?.address == address)
    }
  }

  @Test func aLaterDuplicateLeavesTheAddressOfAnArchivedOneAlone() throws {
    let duplicate = DockerCall.create(name: "db", application: "db", policy: "no", from: .form)
    send([.inspect(container: run("web")), duplicate, .start(container: 1)])
    let address = try #require(docker.containers[1]?.run?.address)
    send([.stop(container: 1), .pause(milliseconds: 130_000)])
    send([.rename(container: 1, name: "archive"), duplicate, .start(container: 2)])
    #expect(try #require(docker.containers[2]?.run?.address) != address)
  }

  @Test(arguments: [true, false])
  func aCopyOfAContainerThatTheProxyOnlyConnectedGetsItsOwnAddress(isProxied: Bool) {
    docker.perform(
      .create(name: "db", application: "db", policy: "no", from: .fresh), isProxied: false)
    send([.connect(container: 0, from: .fresh), .start(container: 0)])
    let address: IPv4Address? = docker.containers[0]?.run?.address
    send([.inspect(container: 0), .stop(container: 0)])
    docker.perform(
      .create(name: "copy", application: "copy", policy: "no", from: .form), isProxied: isProxied)
    send([.start(container: 1), .start(container: 0)])
    #expect(docker.containers[0]?.run?.address == address)
  }

  @Test func onlyAFirstStartIsSoughtAmongTheNewContainersAlone() throws {
    send([.create(name: "db", application: "db", policy: "no", from: .fresh)])
    let address: IPv4Address = try #require(docker.containers[0]?.endpoint?.address)
    var answers: [Bool] = []
    for call in [DockerCall.inspect(container: 0), .start(container: 0), .stop(container: 0)] {
      docker.perform(call, isProxied: true)
      docker.adapter.tell { answers.append($0.isWantedOnlyByNewContainers(address)) }
    }
    #expect(answers == [true, false, false])
  }

  /// Earlier versions of Portainer fill the form with the original's MAC address.
  @Test(arguments: [true, false])
  func anEditThatKeepsTheMACAddressKeepsTheAddress(isProxied: Bool) throws {
    run("db")
    let original: SimulatedDocker.Container = try #require(docker.all.first)
    for call in Updater.portainerForm.calls(replacing: original, by: 1) {
      docker.perform(call, isProxied: isProxied)
      docker.containers[1]?.endpoint?.fixedMAC = original.run?.mac
    }
    #expect(docker.containers[1]?.run?.address == original.run?.address)
  }

  /// Creates an endpoint on the proxy's network.
  private func arrive(_ number: Int, as name: String) throws -> ProxyEndpoint {
    let options = DockerProxyEndpointOptions(
      container: SimulatedDocker.fullID(number), addresses: [.defaultSubnet], name: "generated",
      hosts: DockerHostsFile(path: "", hostname: nil, domain: nil), isMoved: false)
    let endpoint = try #require(DockerEndpoint("2000000\(number)"))
    var answer: Result<ProxyEndpoint, ServiceError>?
    docker.adapter.tell {
      $0.prepare(.init(endpoint, options, name: name, servers: [])) { answer = $0 }
    }
    world.wait("an address") { answer != nil }
    return try #require(answer).get()
  }

  @Test func onTheProxysNetworkAReplacementGetsTheAddressOfItsName() throws {
    let first: ProxyEndpoint = try arrive(0, as: "web")
    let address: IPv4Address = try #require(first.addresses.first).address
    let station: Int = world.addStation(
      at: "/sandbox", address, MACAddress(bits: 2), on: docker.machine)
    docker.adapter.tell { $0.join(first, in: "/sandbox", labels: .read(nil)) { _ in } }
    #expect(docker.machine.lookUp("web") == ["\(address)"])
    world.detach(station, suddenly: true)
    send([.remove(container: 0)])
    #expect(try arrive(1, as: "other").addresses != first.addresses)
    // The replacement starts with a copy of the endpoint, and then gets its own.
    let copy: ProxyEndpoint = try arrive(0, as: "web")
    docker.adapter.tell { $0.cancelArrival(at: copy.endpoint) }
    #expect(try arrive(2, as: "web").addresses == first.addresses)
  }

  @Test func aRenamingWithoutWeftdEndsTheFormerName() {
    withoutWeftd([.rename(container: run("before"), name: "after")])
    #expect(docker.machine.lookUp("before").isEmpty && docker.machine.lookUp("after").count == 1)
  }

  @Test func deploymentsLeaveNothingInTheStore() throws {
    docker.labels = ["weft.allow": "client"]
    run("web")
    var counts: Set<Int> = []
    for _ in 1...3 {
      for tool in Updater.allCases {
        send(tool.calls(replacing: try #require(docker.all.first), by: docker.createdCount))
      }
      world.pass(.seconds(10))
      counts.insert(docker.machine.disk.lines.count)
    }
    #expect(counts.count == 1)
  }

  @Test func theEffectsForOneMoreContainerDoNotGrowWithTheirNumber() {
    let counts: [Int] = (WorldRun.isSoak ? [100, 1000] : [4, 40]).map { size in
      while docker.containers.count < size { run("c\(docker.createdCount)") }
      let (before, began) = (docker.adapter.effectCount, clock())
      for _ in 1...10 {
        let number: Int = run("job\(docker.createdCount)")
        send([.stop(container: number), .remove(container: number)])
      }
      let count: Int = docker.adapter.effectCount - before
      if WorldRun.hasFigures { print("figure: \(size): \(count) effects, \(clock() - began) µs") }
      return count
    }
    #expect(counts[1] <= 2 * counts[0])
  }
}

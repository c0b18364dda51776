// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ContainerComponents
import ContainerRuntimeAPI
import DNSAPI
import HostAPI
import Inet
import TestSupport
import Testing

@testable import ControlPlane

/// The names that a neighbour intercepts between a container's joins and its first inspection.
/// The model of Docker lacks the containers here, so an inspection finds them removed.
@Suite struct JoinedNamesTests {
  private let world = HostWorld(seed: testSeed())
  private let docker: SimulatedDocker
  private let front = DockerNetworking.Network("front", subnet: IPv4Prefix("10.32.1.0/24"))
  private let back = DockerNetworking.Network("back", subnet: IPv4Prefix("10.32.2.0/24"))

  init() throws {
    docker = try SimulatedDocker(onSingleHostIn: world)
    // Without Weft's resolver, the neighbour intercepts every name that Docker does not know.
    try join(0, "neighbour", to: front, of: [front])
  }

  private func isIntercepted(_ name: String) -> Bool {
    world.pass(.milliseconds(200))
    return docker.machine.disk.lines.contains { $0.contains("\"\(name).front\"") }
  }

  /// Returns the container's station. Only Weft knows the name if `isLocal` is false.
  @discardableResult
  private func join(
    _ number: Int, _ name: String, to network: DockerNetworking.Network,
    of networks: [DockerNetworking.Network], isLocal: Bool = true
  ) throws -> Int {
    let index = try #require(networks.firstIndex(of: network))
    let prefix = try #require(IPv4Prefix("10.32.\(index + 1).\(number + 10)/24"))
    let mac = MACAddress(bits: UInt64(2 << 40 | number << 8 | index))
    let sandbox = "/var/run/docker/netns/\(name)\(number)"
    let station =
      docker.machine.network.runtimePaths[sandbox]
      ?? world.addStation(at: sandbox, prefix.address, mac, on: docker.machine)
    let fullID = SimulatedDocker.fullID(number)
    var container = StartingContainer(fullID: fullID, labels: .read(nil))
    container.facts = ContainerFacts(fullID: fullID, name: name, phase: .stopped)
    for one in networks where isLocal { container.facts?.networking.names[one.name] = [name] }
    container.endpoint = ContainerFacts.Endpoint(network: network.name)
    container.endpoint?.hostnames = [name]
    container.networking = DockerNetworking(networks: networks, servers: [])
    let request = AttachRequest(
      netns: sandbox, addresses: [.address(prefix)], mac: mac, interface: "ethwe\(index)",
      isolated: true)
    let endpoint = try #require(DockerEndpoint("300000\(number)\(index)"))
    try docker.adapter.tell { try $0.join(endpoint, request, mtu: nil, as: container) }
    return station
  }

  @Test func aSecondJoinKeepsTheNamesOfTheFirst() throws {
    try join(1, "stranger", to: front, of: [front], isLocal: false)
    #expect(isIntercepted("stranger"))
    for network in [front, back] {
      try join(2, "web", to: network, of: [front, back])
      #expect(!isIntercepted("web"), "after joining \(network.name)")
    }
  }

  @Test(arguments: [0, 10]) func aRemovalWithoutAnEventRevealsTheNamesake(gap: Int) throws {
    try join(1, "twin", to: front, of: [front], isLocal: false)
    let station = try join(2, "twin", to: front, of: [front])
    #expect(!isIntercepted("twin"))
    world.detach(station, suddenly: true)
    world.pass(.seconds(gap))
    docker.adapter.connect()
    world.pass(.seconds(3))
    #expect(isIntercepted("twin"))
  }
}

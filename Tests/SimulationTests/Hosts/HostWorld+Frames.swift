// SPDX-License-Identifier: Apache-2.0

import APICore
import Forwarding
import HostAPI
import HostNetwork
import Inet
import TestSupport

@testable import Components
@testable import ControlPlane

/// The simulated underlay.
struct Wire {
  var delayMicroseconds = 100..<5000
  var lossPer10000 = 0
  /// Packets dropped by loss injection or for lack of a receiver.
  var lostCount: UInt64 = 0
  /// The pairs of hosts between which nothing passes.
  var cuts: Set<Set<Int>> = []

  func delay(_ random: inout SeededGenerator) -> Duration {
    .nanoseconds(
      1000 * delayMicroseconds.lowerBound + random.number(below: 1000 * delayMicroseconds.count))
  }
}

/// A container with a fixed or allocated address.
struct SimulatedContainer {
  let number: Int
  var address: IPv4Address
  /// Whether an address allocation is pending.
  var isExpected = false
  /// Nil while detached.
  var host: Int?
  var labels: [String: String] = [:]
  /// Nil for the default: isolated if the address was allocated.
  var isIsolated: Bool?

  var mac: MACAddress
  var name: String
  var furtherAddresses: [IPv4Prefix] = []

  init(number: Int) {
    self.number = number
    (mac, name) = (MACAddress(bits: 0x0200_0C00_0000 + UInt64(number)), "c\(number)")
    address = IPv4Address(bits: 0x0A20_0001 + UInt32(number))
  }
}

extension HostWorld {
  private static let questionPort: UInt16 = 7
  private static let answerPort: UInt16 = 1007

  // MARK: Attach and detach

  /// Attaches a container, first allocating an address if IPAM is enabled.
  func attach(_ container: Int, to machine: Machine) {
    guard let daemon = machine.daemon, containers[container].host == nil,
      !containers[container].isExpected
    else { return }
    log.record("container \(container) comes to host \(machine.number)")
    machine.network.containers.insert(container)
    if machine.options.allocation != nil {
      return findAddress(for: container, on: machine, of: daemon)
    }
    guard let address = IPv4Prefix(containers[container].address, length: 12) else { return }
    attach(container, with: address, to: machine, of: daemon)
  }

  func attach(
    _ container: Int, with address: IPv4Prefix, isAllocated: Bool = false, to machine: Machine,
    of daemon: Daemon
  ) {
    containers[container].host = machine.number
    do {
      var request = AttachRequest(
        netns: SimulatedHost.path(of: container),
        addresses: ([address] + containers[container].furtherAddresses).map { .address($0) },
        mac: containers[container].mac)
      request.labels = containers[container].labels
      request.isolated = containers[container].isIsolated
      let report = try daemon.dispatcher.attach(
        request.validated(), allocated: isAllocated ? [address] : [], isRetry: false)
      request.names = [containers[container].name]
      try daemon.dispatcher.setIdentity(report, as: request)
    } catch {
      fail("container \(container) cannot be attached to host \(machine.number): \(error)")
    }
    settle(machine)
  }

  /// Terminates a container, with a detach request first unless `suddenly` is set.
  func detach(_ container: Int, suddenly: Bool = false) {
    guard let machine = containers[container].host.map({ machines[$0] }) else { return }
    log.record("container \(container) \(suddenly ? "ends" : "leaves") on host \(machine.number)")
    if !suddenly, let daemon = machine.daemon {
      do {
        _ = try daemon.dispatcher.detach(DetachRequest(netns: SimulatedHost.path(of: container)))
      } catch {
        fail("container \(container) cannot be detached from host \(machine.number): \(error)")
      }
      settle(machine)
    }
    containers[container].host = nil
    if let news = machine.network.end(container) { emit(.hostChanged([news]), to: machine) }
  }

  // MARK: Container traffic

  /// Sends a gratuitous ARP.
  func announce(_ container: Int) {
    let own = containers[container]
    enter(
      FrameBuilder(sourceMAC: own.mac, source: own.address, destination: own.address).arpRequest(),
      from: container)
  }

  /// Sends an ARP request for another container.
  func sendQuery(_ container: Int, for other: Int) {
    let own = containers[container]
    enter(
      FrameBuilder(
        sourceMAC: own.mac, source: own.address, destination: containers[other].address
      ).arpRequest(), from: container)
  }

  /// Replies to an ARP request for the container's address.
  private func answer(_ question: [UInt8], by container: Int) {
    let own = containers[container]
    guard question[20..<22] == [0, 1],
      question[38..<42] == octets(UInt64(own.address.bits), 4)[...],
      question[22..<28] != octets(own.mac.bits, 6)[...]
    else { return }
    var answer = FrameBuilder(sourceMAC: own.mac, source: own.address).arpRequest()
    answer.replaceSubrange(0..<6, with: question[22..<28])
    answer[21] = 2
    answer.replaceSubrange(32..<42, with: question[22..<32])
    after(.microseconds(random.number(below: 200))) { $0.enter(answer, from: container) }
  }

  /// Sends a UDP datagram and records it in the ledger.
  func send(from source: Int, to destination: Int, isAnswerWanted: Bool, length: Int = 0) {
    let identifier = ledger.record(from: source, to: destination, isAnswerWanted: isAnswerWanted)
    let builder = FrameBuilder(
      sourceMAC: containers[source].mac, destinationMAC: containers[destination].mac,
      source: containers[source].address, destination: containers[destination].address)
    let payload =
      octets(UInt64(identifier), 8) + [UInt8](repeating: UInt8(identifier % 251), count: length)
    enter(
      builder.udp(
        sourcePort: 5000 + UInt16(source),
        destinationPort: isAnswerWanted ? Self.questionPort : Self.answerPort, payload: payload),
      from: source)
  }

  /// Injects a frame through a container's veth pair.
  func enter(_ bytes: [UInt8], from container: Int) {
    guard let machine = containers[container].host.map({ machines[$0] }),
      let interface = machine.network.interface(of: container), let daemon = machine.daemon,
      daemon.engine.arrive(bytes, at: interface)
    else {
      wire.lostCount += 1
      return
    }
    breatheSoon(machine)
  }

  /// Delivers a frame to a container, or to the host if nil.
  private func reach(_ container: Int?, _ bytes: [UInt8]) {
    if let container, bytes.count >= 42, bytes[12] == 8, bytes[13] == 6 {
      return answer(bytes, by: container)
    }
    guard bytes.count >= 50, [[8, 0], [0x86, 0xDD]].contains(bytes[12..<14]) else { return }
    if let witness {
      if let container { witness(container, bytes) }
      return
    }
    let identifier = bytes[42..<50].reduce(0) { $0 << 8 | Int($1) }
    guard bytes[50...].allSatisfy({ $0 == UInt8(identifier % 251) }) else {
      return fail("frame \(identifier) has changed on its way")
    }
    let isForIt = container.map { bytes.starts(with: octets(containers[$0].mac.bits, 6)) } ?? false
    guard let question = ledger.recordArrival(identifier, exists: isForIt), isForIt else { return }
    let delay = Duration.microseconds(random.number(below: 200))
    after(delay) { $0.send(from: question.to, to: question.from, isAnswerWanted: false) }
  }

  // MARK: Between hosts

  /// Routes a frame transmitted by a worker.
  func leave(_ departure: SimulatedEngine.Departure, _ machine: Machine) {
    mix(departure.bytes.count)
    onDeparture?(machine, departure)
    switch departure.port {
    case .host: reach(nil, departure.bytes)
    case .underlay, .sockets: carry(departure.bytes, from: machine)
    default:
      if let container = machine.network.container(behind: departure.interface) {
        reach(container, departure.bytes)
      } else {
        wire.lostCount += 1
      }
    }
  }

  /// Delivers an encapsulated packet over the underlay.
  func carry(_ bytes: [UInt8], from source: Machine) {
    let destination = bytes[30..<34].reduce(0) { $0 << 8 | UInt32($1) }
    let isLost = wire.lossPer10000 > 0 && random.number(below: 10_000) < wire.lossPer10000
    guard !isLost, let machine = machines.first(where: { $0.address.bits == destination }),
      machine.side == source.side, !wire.cuts.contains([machine.number, source.number])
    else {
      wire.lostCount += 1
      return
    }
    after(wire.delay(&random)) { world in
      guard let daemon = machine.daemon, daemon.engine.arrive(outer: bytes) else {
        world.wire.lostCount += 1
        return
      }
      world.breatheSoon(machine)
    }
  }
}

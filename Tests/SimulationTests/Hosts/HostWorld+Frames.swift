// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork
import Inet
import Reports
import TestSupport

@testable import ControlEvents
@testable import ControlPlane
@testable import ControlTypes
@testable import HostControl

/// The network between the hosts.
struct Wire {
  var delayMicroseconds = 100..<5000
  /// Of 10,000 packets.
  var lossPer10000 = 0
  /// Packets that were lost on purpose, or came to nobody.
  var lostCount: UInt64 = 0

  func delay(_ random: inout SeededGenerator) -> Duration {
    .nanoseconds(
      1000 * delayMicroseconds.lowerBound + random.number(below: 1000 * delayMicroseconds.count))
  }
}

/// A container: one address wherever it is, or what it is given.
struct SimulatedContainer {
  let number: Int
  var address: IPv4Address
  /// Whether a host looks for an address for it.
  var isExpected = false
  /// Where it is; nil while it is nowhere, or not on the switch.
  var host: Int?
  /// What it is attached with.
  var labels: [String: String] = [:]

  var mac: MACAddress { MACAddress(bits: 0x0200_0C00_0000 + UInt64(number)) }

  init(number: Int) {
    self.number = number
    address = IPv4Address(bits: 0x0A20_0001 + UInt32(number))
  }
}

extension HostWorld {
  private static let questionPort: UInt16 = 7
  private static let answerPort: UInt16 = 1007

  // MARK: Containers come and go

  /// Puts a container onto the switch of a host.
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

  /// Puts a container onto the switch with an address that it was given, or always has.
  func attach(
    _ container: Int, with address: IPv4Prefix, isAllocated: Bool = false, to machine: Machine,
    of daemon: Daemon
  ) {
    containers[container].host = machine.number
    do {
      var request = AttachRequest(
        netns: SimulatedHost.path(of: container), addresses: [.address(address)],
        mac: containers[container].mac)
      request.labels = containers[container].labels
      let report = try daemon.dispatcher.attach(
        request.validated(), allocated: isAllocated ? [address] : [], isRetry: false)
      try daemon.dispatcher.giveNames(["c\(container)"], to: report)
      daemon.dispatcher.introduce(report, as: request)
    } catch {
      fail("container \(container) cannot be attached to host \(machine.number): \(error)")
    }
    settle(machine)
  }

  /// Takes a container off the switch, before it ends or `suddenly` with it.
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

  // MARK: What containers say

  /// A container tells everybody where it is.
  func announce(_ container: Int) {
    let own = containers[container]
    enter(
      FrameBuilder(sourceMAC: own.mac, source: own.address, destination: own.address).arpRequest(),
      from: container)
  }

  /// A container asks everybody who has another one's address, as real ones do that get no answers.
  func sendQuery(_ container: Int, for other: Int) {
    let own = containers[container]
    enter(
      FrameBuilder(
        sourceMAC: own.mac, source: own.address, destination: containers[other].address
      ).arpRequest(), from: container)
  }

  /// A container that is asked for its address tells who asks.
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

  /// A container sends a frame to another one, which answers if that is `wanted`.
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

  /// A frame leaves a container by its pair.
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

  /// A frame comes to a container, or to the host itself (nil), which look at those for them.
  private func reach(_ container: Int?, _ bytes: [UInt8]) {
    if let container, bytes.count >= 42, bytes[12] == 8, bytes[13] == 6 {
      return answer(bytes, by: container)
    }
    guard bytes.count >= 50, bytes[12] == 8, bytes[13] == 0 else { return }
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

  /// A frame leaves a host's workers.
  func leave(_ departure: SimulatedEngine.Departure, _ machine: Machine) {
    mix(departure.bytes.count)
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

  /// Carries an outer packet to the host that it is for.
  private func carry(_ bytes: [UInt8], from source: Machine) {
    let destination = bytes[30..<34].reduce(0) { $0 << 8 | UInt32($1) }
    let isLost = wire.lossPer10000 > 0 && random.number(below: 10_000) < wire.lossPer10000
    guard !isLost, let machine = machines.first(where: { $0.address.bits == destination }),
      machine.side == source.side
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

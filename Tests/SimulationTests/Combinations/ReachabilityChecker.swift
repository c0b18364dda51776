// SPDX-License-Identifier: Apache-2.0

import Inet
import Policy
import TestSupport
import Testing

@testable import ControlPlane

/// Compares a `ReachabilityModel` with the frames that workers deliver and with `weft policy test`.
final class ReachabilityChecker {
  typealias Probe = ReachabilityModel.Probe

  private struct Exchange {
    let probe: Probe
    var server: Int?
    var isAnswered = false

    var isLeak: Bool { server.map { !probe.servers.contains($0) } ?? false }
    var isLost: Bool { probe.mustBeAnswered && !isAnswered }
  }

  /// A UDP datagram. IPv6 addresses are represented by the IPv4 addresses that they embed.
  private struct Datagram {
    var addresses: FrameBuilder
    var sourcePort: UInt16
    var destinationPort: UInt16
    let isIPv6: Bool
    let serial: Int
    var isReply = false
  }

  let ipv6Prefix: ContainerIPv6Prefix
  private static let prefixBytes = hexadecimal("fd00 0077 0000 0000 0000 0000")
  /// Frames for a service are recognised by their IP address.
  private static let serviceMAC = MACAddress(bits: 0x0200_0D00_0000)

  private unowned let world: HostWorld
  private var exchanges: [Exchange] = []
  /// The serial number of `exchanges[0]`.
  private var firstSerial = 0

  init(_ world: HostWorld) throws {
    ipv6Prefix = try #require(ContainerIPv6Prefix("fd00:77::/96"))
    self.world = world
    world.witness = { [unowned self] in receive($1, at: $0) }
  }

  /// Waits until frames and verdicts agree with the model.
  ///
  /// A restart does not change the model. After one, nothing denied may pass at any time, and
  /// services must work as soon as direct connections do.
  func check(_ model: ReachabilityModel, afterRestart: Bool = false) {
    var difference: String?
    for milliseconds in [afterRestart ? 0 : 100, 300, 1000, 3000, 10_000, 30_000, 60_000] {
      world.pass(.milliseconds(milliseconds))
      guard world.problem == nil else { return }
      let wrong = run(model.probes).filter { $0.isLeak || $0.isLost }
      if afterRestart, let leak = wrong.first(where: \.isLeak) {
        return world.fail("a restart lets a denied connection through: \(leak)")
      }
      if afterRestart, let lost = wrong.first, wrong.allSatisfy({ $0.probe.target == nil }) {
        return world.fail("after a restart, a service with healthy replicas fails: \(lost)")
      }
      difference = wrong.first.map { "\($0)" } ?? wrongVerdict(model)
      if difference == nil { return }
    }
    world.fail("Weft differs from the model: \(difference ?? "")\n\(model)")
  }

  private func wrongVerdict(_ model: ReachabilityModel) -> String? {
    // Without a policy or service, hosts exchange their containers only on demand.
    guard !model.policies.isEmpty || !model.services.isEmpty else { return nil }
    for probe in model.probes.shuffled(using: &world.random).prefix(16)
    where probe.isAdmitted != nil {
      let ends = [probe.client.address, probe.address].map {
        probe.isIPv6 ? "\(ipv6Prefix.address(of: $0))" : "\($0)"
      }
      let question = PolicyTestRequest(from: ends[0], to: ends[1], port: "\(probe.port)/udp")
      let cluster = world.machines[probe.client.host].daemon?.dispatcher.cluster
      let answers = try? cluster?.answers(to: question)
      if answers?.allSatisfy(\.verdict.admits) != probe.isAdmitted {
        return "policy test answers \(answers ?? []) for \(probe)"
      }
    }
    return nil
  }

  private func run(_ probes: [Probe]) -> [Exchange] {
    firstSerial += exchanges.count
    exchanges = probes.map { Exchange(probe: $0) }
    for (serial, probe) in zip(firstSerial..., probes) {
      let addresses = FrameBuilder(
        sourceMAC: world.containers[probe.client.number].mac,
        destinationMAC: probe.target.map { world.containers[$0].mac } ?? Self.serviceMAC,
        source: probe.client.address, destination: probe.address)
      let request = Datagram(
        addresses: addresses, sourcePort: Self.clientPort(serial), destinationPort: probe.port,
        isIPv6: probe.isIPv6, serial: serial)
      world.enter(Self.frame(request), from: probe.client.number)
      if serial % 16 == 0 { world.pass(.microseconds(100)) }
    }
    world.pass(.milliseconds(30))
    return exchanges
  }

  private static func clientPort(_ serial: Int) -> UInt16 { UInt16(10_000 + serial % 50_000) }

  private func receive(_ frame: [UInt8], at container: Int) {
    guard var datagram = Self.parse(frame), datagram.serial >= firstSerial else { return }
    let (addresses, index) = (datagram.addresses, datagram.serial - firstSerial)
    let (own, probe) = (world.containers[container], exchanges[index].probe)
    guard addresses.destinationMAC == own.mac, addresses.destination == own.address else { return }
    if datagram.isReply {
      exchanges[index].isAnswered =
        addresses.source == probe.address && datagram.sourcePort == probe.port
        && datagram.destinationPort == Self.clientPort(datagram.serial)
      return
    }
    exchanges[index].server = container
    datagram.isReply = true
    swap(&datagram.sourcePort, &datagram.destinationPort)
    datagram.addresses = FrameBuilder(
      sourceMAC: own.mac, destinationMAC: addresses.sourceMAC, source: own.address,
      destination: addresses.source)
    let reply = Self.frame(datagram)
    world.after(.zero) { $0.enter(reply, from: container) }
  }

  private static func frame(_ datagram: Datagram) -> [UInt8] {
    let ipv4 = datagram.addresses.udp(
      sourcePort: datagram.sourcePort, destinationPort: datagram.destinationPort,
      payload: octets(UInt64(datagram.serial), 7) + [datagram.isReply ? 1 : 0])
    guard datagram.isIPv6 else { return ipv4 }
    // The UDP checksum stays that of IPv4, because only a container's kernel would verify it.
    var ipv6 = datagram.addresses.ipv6(nextHeader: 17, payload: Array(ipv4[34...]))
    for offset in [22, 38] { ipv6.replaceSubrange(offset..<offset + 12, with: prefixBytes) }
    return ipv6
  }

  private static func parse(_ frame: [UInt8]) -> Datagram? {
    func number(at offset: Int, _ count: Int) -> UInt64 {
      frame[offset..<offset + count].reduce(0) { $0 << 8 | UInt64($1) }
    }
    let isIPv6 = frame[12] == 0x86
    let (transport, source, udp) = isIPv6 ? (20, 34, 54) : (23, 26, 34)
    guard frame[transport] == 17 else { return nil }
    let addresses = FrameBuilder(
      sourceMAC: MACAddress(bits: number(at: 6, 6)),
      destinationMAC: MACAddress(bits: number(at: 0, 6)),
      source: IPv4Address(bits: UInt32(number(at: source, 4))),
      destination: IPv4Address(bits: UInt32(number(at: udp - 4, 4))))
    return Datagram(
      addresses: addresses, sourcePort: UInt16(number(at: udp, 2)),
      destinationPort: UInt16(number(at: udp + 2, 2)), isIPv6: isIPv6,
      serial: Int(number(at: udp + 8, 7)), isReply: frame[udp + 15] == 1)
  }
}

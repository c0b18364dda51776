// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Routing
import TestSupport
import Wire

/// Generates random rules and flows for `Site`, including malformed frames.
struct Traffic {
  /// One direction of a connection.
  private struct Flow {
    var sender: Int
    var builder: FrameBuilder
    var transport: UInt8
    var ports: (source: UInt16, destination: UInt16)
    var isIPv6 = false
  }

  private static let service = IPv4Address(bits: 0x0A60_0001)
  /// Addresses whose IPv6 equivalents lie outside the cluster prefix.
  private static let (outerService, stranger) = (
    IPv4Address(bits: 0xC000_0250), IPv4Address(bits: 0xC633_6407)
  )

  private var random: SeededGenerator
  /// Differs between packets, as a fragment's flow hash depends on fragments with the same number.
  private var identification: UInt16 = 0
  /// The most recent flows.
  private var flows: [Flow] = []
  private let noise: [UInt8]
  /// Whether the cluster has an IPv6 prefix, in which case most frames are IPv6.
  private let hasPrefix: Bool

  private let isOverIPv6: Bool

  init(seed: UInt64, isOverIPv6: Bool = false, hasPrefix: Bool = false) {
    (self.isOverIPv6, self.hasPrefix) = (isOverIPv6, hasPrefix)
    random = SeededGenerator(seed: seed)
    noise = random.bytes(1600)
  }

  private mutating func chance(_ percent: Int) -> Bool { random.number(below: 100) < percent }

  private mutating func any<Value>(of values: [Value]) -> Value {
    values[random.number(below: values.count)]
  }

  // MARK: Rules

  mutating func isolation() -> IsolationRules {
    var rules = IsolationRules()
    for station in Site.stations.prefix(4) where station.number == 0 || chance(70) {
      guard case .port(let port) = station.place else { continue }
      // Some ports get more addresses than the BPF maps hold.
      let more = (0..<any(of: [0, 0, 1, 9])).map { IPv4Address(bits: 0x0A21_0080 + UInt32($0)) }
      let all = chance(80) ? [station.address] + more : more + [station.address]
      rules.ports[port] = .init(
        mac: station.mac, addresses: all.map { IPv4Prefix($0, clamping: 24) })
    }
    rules.subnets = (0..<any(of: [1, 2, 2, 9])).map {
      IPv4Prefix(IPv4Address(bits: 0x0A20_0000 + UInt32($0) << 16), clamping: 16)
    }
    rules.ipv6Prefixes = chance(70) ? [IPv6Subnet("fd00::/64")].compactMap(\.self) : []
    rules.prefix = hasPrefix ? testPrefix : nil
    return rules
  }

  mutating func filters() -> [PortIndex: PortFilter] {
    var filters: [PortIndex: PortFilter] = [:]
    for (index, (port, _)) in Site.ports.enumerated() where index == 0 || chance(60) {
      filters[port] = PortFilter(ingress: rules(), egress: chance(50) ? rules() : [])
    }
    return filters
  }

  private mutating func rules() -> [FilterRule] {
    let ports = [UInt8(6), 17].map {
      FilterRule.Ports(transport: $0, range: any(of: [53...80, 80...8080, 1...8080]))
    }
    let shunned = any(of: Site.stations).address
    return [
      FilterRule("shunned", admits: false, peers: [shunned...shunned]),
      FilterRule("served", admits: true, ports: ports), FilterRule("rest", admits: chance(20)),
    ]
  }

  mutating func frontends() -> [Frontend] {
    guard hasPrefix else { return frontends(at: Self.service) }
    let others = frontends(at: Self.service) + frontends(at: Self.outerService).dropLast(2)
    return frontends(at: Self.service)
      + others.map {
        var frontend = $0
        frontend.ipv6 = [Self.outerService: inIPv6(Self.outerService)]
        return frontend
      }
  }

  private mutating func frontends(at service: IPv4Address) -> [Frontend] {
    [(service, UInt16(80)), (service, 53), (Site.stations[1].address, 8080)].flatMap {
      address, port in
      [false, true].map { isUDP in
        let replicas = Site.stations.prefix(8).filter { _ in chance(40) }.map {
          Frontend.Replica(SocketAddress($0.address, port: any(of: [80, 8080])), mac: $0.mac)
        }
        return Frontend(
          SocketAddress(address, port: port), isUDP: isUDP, choice: .connectionHash,
          replicas: replicas, answersARP: address == Self.service)
      }
    }
  }

  // MARK: Frames

  /// Returns the next frame and its ingress port.
  mutating func next() -> (frame: [UInt8], port: PortIndex) {
    let isNew = flows.isEmpty || chance(8)
    if isNew { remember(newFlow()) }
    var flow = isNew ? flows[flows.count - 1] : any(of: flows)
    if chance(5) { flow.builder.options = [UInt8](repeating: 1, count: any(of: [4, 8, 40])) }
    if chance(2) { flow.builder.source = any(of: Site.stations).address }
    if chance(2) { flow.sender = any(of: Site.stations).number }
    identification &+= 40_503
    var frame = frame(of: flow, isFirst: isNew)
    if !flow.isIPv6 {
      frame.replaceSubrange(18..<20, with: octets(identification))
      mendChecksum(&frame, length: 20 + flow.builder.options.count)
    }
    if chance(25) { frame = withTrafficClass(any(of: [1, 2, 2, 3, 0xB8, 0xBA]), frame) }
    while chance(20) { damage(&frame) }
    var arrival = Site.arrival(of: frame, from: flow.sender)
    guard arrival.frame.count > frame.count else { return arrival }
    arrival.frame.replaceSubrange(34..<36, with: octets(0xC000 | flow.ports.source))
    if chance(20) { arrival.frame = withTrafficClass(any(of: [1, 2, 3, 3]), arrival.frame) }
    if isOverIPv6 { arrival.frame = overIPv6(arrival.frame) }
    if chance(8) { damage(outer: &arrival.frame) }
    return arrival
  }

  /// Occasionally adds the reverse flow of a delivered frame, using its addresses after NAT.
  mutating func answer(_ frame: [UInt8]) {
    guard chance(15), frame.count >= 42, frame[12...13] == [8, 0] || hasPrefix,
      let ends = Self.ends(
        of: frame, by: { IPv4Address(bits: UInt32(truncatingIfNeeded: $0.low)) }),
      [6, 17].contains(IPv6ConntrackProtocol.number(of: ends.transport)),
      let receiver = Site.stations.first(where: { octets($0.mac.bits, 6)[...] == frame[..<6] })
    else { return }
    let builder = FrameBuilder(
      sourceMAC: receiver.mac,
      destinationMAC: MACAddress(bits: frame[6..<12].reduce(0) { $0 << 8 | UInt64($1) }),
      source: ends.destination.address, destination: ends.source.address)
    remember(
      Flow(
        sender: receiver.number, builder: builder,
        transport: IPv6ConntrackProtocol.number(of: ends.transport),
        ports: (ends.destination.port, ends.source.port), isIPv6: ends.isIPv6))
  }

  /// Returns the flow tuple of an IPv4 or IPv6 frame.
  static func ends(of frame: [UInt8], by shorten: (IPv6Address) -> IPv4Address) -> FlowTuple? {
    guard let packet = IPv6HeaderChain(frame.span, at: 14) else {
      return FlowTuple(frame.span, at: 14)
    }
    let addresses = (shorten(packet.source), shorten(packet.destination))
    return FlowTuple(packet, in: frame.span, at: 14, as: addresses)
  }

  private mutating func remember(_ flow: Flow) { flows = flows.suffix(11) + [flow] }

  private mutating func newFlow() -> Flow {
    var (from, to) = (random.number(below: 4), any(of: Site.stations).number)
    if chance(35) { swap(&from, &to) }
    var flow = Flow(
      sender: from, builder: Site.builder(from: from, to: to),
      transport: any(of: [6, 6, 6, 6, 17, 17, 17, 1, 132]),
      ports: (UInt16(40_000 + random.number(below: 16)), any(of: [53, 80, 80, 8080, 9000])))
    if flow.transport == 17, chance(25) { flow.ports.destination = any(of: [67, 68, 546, 547]) }
    if chance(25) {
      flow.builder.destination = Self.service
      flow.builder.destinationMAC = FilterTables.frontendMAC
    } else {
      flow.isIPv6 = chance(20)
    }
    guard hasPrefix, chance(85) else { return flow }
    flow.isIPv6 = true
    if chance(30) { flow.builder.destination = any(of: [Self.outerService, Self.stranger]) }
    if chance(10) { flow.builder.source = Self.stranger }
    return flow
  }

  private mutating func frame(of flow: Flow, isFirst: Bool) -> [UInt8] {
    var builder = flow.builder
    builder.dontFragment = chance(50)
    let (source, destination) = flow.ports
    // Frames are short, random, or within two bytes of a port's or path's limit.
    let limit = any(of: [1014, 1200, 1390, 1514]) + random.number(below: 5) - 2
    let headers = (flow.isIPv6 ? 54 : 34) + (flow.transport == 6 ? 20 : 8)
    let length = any(of: [0, random.number(below: 40), random.number(below: 900), limit - headers])
    let payload = Array(noise[..<length])
    var frame: [UInt8]
    switch flow.transport {
    case 6:
      let flags: UInt8 = isFirst ? 2 : chance(80) ? 0x10 : any(of: [2, 0x12, 0x12, 0x11, 4, 0x18])
      // The maximum segment size, as the first option or behind others.
      let size = [2, 4] + octets(UInt16(chance(40) ? 536 : limit - headers))
      let options = flags & 2 == 0 ? [] : any(of: [size, size, size, [1, 1, 1, 1] + size, []])
      frame = builder.tcp(
        sourcePort: source, destinationPort: destination, flags: flags,
        payload: flags & 2 == 0 ? payload : options)
      frame[46 + builder.options.count] += UInt8(options.count) << 2
    case 17:
      frame = builder.udp(sourcePort: source, destinationPort: destination, payload: payload)
      let checksum = 40 + builder.options.count
      if chance(20) { frame.replaceSubrange(checksum..<checksum + 2, with: [0, 0]) }
    case 1: frame = builder.echoRequest(payload: payload)
    default:
      frame = builder.ipv4(
        protocolNumber: flow.transport, payload: octets(source) + octets(destination) + payload)
    }
    guard flow.isIPv6 else { return frame }
    if hasPrefix {
      if chance(3) { return builder.neighbour(any(of: [135, 136]), of: builder.destination) }
      let header: (UInt8, [UInt8]) = (
        any(of: [0, 43, 44, 60]), [0, 0, any(of: [0, 1, 8]), 0, 0] + octets(identification)
      )
      frame = inIPv6(frame, behind: chance(5) ? [header] : [])
      return chance(3) ? builder.fromLinkLocal(frame) : frame
    }
    frame = builder.ipv6(
      nextHeader: flow.transport, payload: Array(frame[(34 + builder.options.count)...]))
    if chance(90) { frame[22] = 0xFD }
    frame.replaceSubrange(38..<46, with: noise[..<8])
    return frame
  }

  private mutating func damage(_ frame: inout [UInt8]) {
    guard frame.count >= 34 else { return }
    switch random.number(below: 11) {
    case 0: frame = Array(frame.prefix(14 + random.number(below: 50)))
    case 1: frame = Array(frame.prefix(28 + random.number(below: 8)))
    case 2: frame = frame.count < 60 ? padded(frame) : frame + [0, 0, 0]
    case 3, 4: frame.replaceSubrange(20..<22, with: any(of: [[0x20, 0], [0x20, 3], [0, 3]]))
    case 5: frame.replaceSubrange(16..<18, with: octets(UInt16(random.number(below: 64))))
    case 6: frame[14] = any(of: [0x40, 0x44, 0x46, 0x4F, 0x55, 0x60])
    case 7: frame[0] |= 1
    case 8: frame.insert(contentsOf: [0x81, 0, 0, any(of: [0, 5])], at: 12)
    default: frame[random.number(below: min(frame.count, 64))] ^= 1 << random.number(below: 8)
    }
    if chance(80), frame.count >= 34, frame[12...14] == [8, 0, 0x45] { mendChecksum(&frame) }
  }

  private mutating func damage(outer frame: inout [UInt8]) {
    if chance(15) { return frame.append(0) }
    if chance(15) { return frame.removeLast(1) }
    frame[random.number(below: isOverIPv6 ? 70 : 50)] ^= 1 << random.number(below: 8)
    if chance(70), !isOverIPv6 { mendChecksum(&frame) }
  }

  private func mendChecksum(_ frame: inout [UInt8], length: Int = 20) {
    frame.replaceSubrange(24..<26, with: [0, 0])
    frame.replaceSubrange(24..<26, with: octets(internetChecksum(Array(frame[14..<14 + length]))))
  }
}

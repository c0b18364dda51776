// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables

/// One of the sets of `LoggedPacket`s in a table.
struct PacketLogSet {
  static let refused: [PacketLogSet] = all(of: .refused)
  static let passed: [PacketLogSet] = all(of: .opened) + all(of: .answered)

  private static let transportsWithPorts: [NFTValue] = [.tcp, .udp, .sctp]

  private let outcome: LoggedPacket.Outcome
  private let version: NFTFamily
  private let hasPorts: Bool

  private static func all(of outcome: LoggedPacket.Outcome) -> [PacketLogSet] {
    [NFTFamily.ip, .ip6].flatMap { version in
      [true, false].map { PacketLogSet(outcome: outcome, version: version, hasPorts: $0) }
    }
  }

  private var name: String {
    "\(outcome.rawValue)_\(hasPorts ? "ports" : "other")_\(version.name)"
  }

  private var hasSourcePort: Bool { hasPorts && outcome == .refused }

  private var key: [NFTField] {
    let ports: [NFTField] = hasSourcePort ? [.sourcePort, .destinationPort] : [.destinationPort]
    return [.source, .destination, .transport] + (hasPorts ? ports : [])
  }

  /// The fields of a reply that equal the `key` of its request.
  private var replyKey: [NFTField] {
    [.destination, .source, .transport] + (hasPorts ? [.sourcePort] : [])
  }

  var declaration: NFTSet {
    NFTSet(name, key: key, kind: .dynamic, ipVersion: version, capacity: outcome.capacity)
  }

  /// The rules that fill the set. They have no verdict.
  var rules: [NFTRule] {
    let family = NFTRule(.ipVersion(version))
    let packet: NFTRule = family.then(
      .matchAny(.transport, Self.transportsWithPorts, negated: !hasPorts))
    let log: NFTStatement = .updateTuple(set: name, key, seconds: outcome.keptSeconds)
    switch outcome {
    case .refused where hasPorts:
      // Only a SYN shows which end of a TCP connection is the client.
      return [
        family.then(.match(.transport, .tcp), .match(.tcpHandshakeFlags, .number(0x02)), log),
        family.then(.matchAny(.transport, [.udp, .sctp]), log),
      ]
    case .refused: return [packet.then(log)]
    case .opened: return [packet.then(.state([.new]), log)]
    case .answered:
      // A TCP server's reply may be a reset, so there the client's next segment counts.
      let reply: NFTRule = packet.then(.match(.transport, not: .tcp), .match(.direction, .reply))
      let established: NFTStatement = .state([.established])
      return [
        packet.then(.match(.direction, .original), established, log),
        reply.then(established, .updateTuple(set: name, replyKey, seconds: outcome.keptSeconds)),
      ]
    }
  }

  /// Adds the set's elements to `log`.
  func read(
    in table: NFTTable, into log: inout PacketLog, _ socket: inout NetlinkSocket
  ) throws(HostNetworkError) {
    let elements: [(key: [UInt8], remaining: Duration)] = try socket.elements(of: name, in: table)
    if elements.count > outcome.safeCount { log.isOverflowing = true }
    for (key, remaining) in elements {
      guard let packet: LoggedPacket = packet(key) else { continue }
      let age: Duration = max(.zero, .seconds(outcome.keptSeconds) - remaining)
      log.ages[packet] = min(age, log.ages[packet] ?? age)
    }
  }

  /// Parses an element's key, in which each field is padded to four bytes.
  private func packet(_ bytes: [UInt8]) -> LoggedPacket? {
    let length: Int = version == .ip ? 4 : 16
    guard bytes.count == 2 * length + 4 * (key.count - 2),
      let source = UnderlayAddress(bytes: bytes[..<length]),
      let destination = UnderlayAddress(bytes: bytes[length..<2 * length])
    else { return nil }
    func port(at offset: Int) -> UInt16 { UInt16(bytes[offset]) << 8 | UInt16(bytes[offset + 1]) }
    let ports = LoggedPacket.Ports(
      source: hasSourcePort ? port(at: bytes.count - 8) : 0,
      destination: hasPorts ? port(at: bytes.count - 4) : 0)
    var packet = LoggedPacket(
      from: source, to: destination, transport: bytes[2 * length], ports: ports)
    packet.outcome = outcome
    return packet
  }
}

extension NetlinkSocket {
  /// Returns the keys of a dynamic set, each with the time until it expires.
  mutating func elements(
    of set: String, in table: NFTTable
  ) throws(HostNetworkError) -> [(key: [UInt8], remaining: Duration)] {
    // NFTA_SET_ELEM_LIST_ELEMENTS holds elements with NFTA_SET_ELEM_KEY and …_EXPIRATION.
    let lists: [[NetlinkAttribute]] = try dump(
      NftablesQuery(kind: .elements, table: table, parent: set)
    ) { $0[type: 3]?.children }
    return lists.joined().map(\.children).compactMap { element in
      guard let key = element[type: 1]?.children[type: 1] else { return nil }
      return (Array(key.payload), .milliseconds(element[type: 5]?.bigEndian ?? 0))
    }
  }
}

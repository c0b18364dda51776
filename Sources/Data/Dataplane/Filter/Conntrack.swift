// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

/// One direction of one port: decides which connections pass, and enters them in the table.
///
/// `bpf/connections.h` lets the kernel carry only what has its entry, or needs none.
struct Conntrack: BitwiseCopyable {
  typealias Flag = ConntrackEntry.Flag
  typealias Mark = ConntrackEntry.Mark

  /// What becomes of a frame.
  enum Decision: BitwiseCopyable {
    /// It passes as it is.
    case untracked
    /// It passes as an entry says.
    case admitted(ConntrackEntry)
    /// It does not pass.
    case ended(Verdict)
  }

  /// The stations between which a frame passes.
  struct MACPair: BitwiseCopyable {
    let sender: MACAddress
    let receiver: MACAddress
    /// Whether the sender has passed it on, and wants the answers.
    let asksReturn: Bool
  }

  let tables: FilterTables
  let port: PortIndex
  let direction: FlowDirection

  /// Ports that are tried for a client whose own one is in use, or is not to be seen.
  private static var portTryCount: UInt64 { 16 }

  var connections: ConntrackTable { tables.connections }

  func key(
    from source: SocketAddress, to destination: SocketAddress, _ transport: UInt8
  ) -> ConnectionKey {
    direction == .egress
      ? ConnectionKey(local: source, remote: destination, transport: transport)
      : ConnectionKey(local: destination, remote: source, transport: transport)
  }

  /// Who has the entries of a connection that is opened in this direction; nil if its share of the
  /// table is used up.
  func holder(of key: ConnectionKey) -> ConntrackQuotas.ChargedAccounts? {
    let holder: ConntrackQuotas.ChargedAccounts =
      direction == .egress
      ? .init(openedAt: port)
      : .init(
        acceptedAt: port, from: key.isIPv6 ? opener(of: key) : key.remote.address,
        seed: connections.seed)
    return connections.shares.hasRoom(for: holder) ? holder : nil
  }

  /// Decides about a packet that goes to one station.
  func decide(_ ends: FlowTuple, _ hop: MACPair) -> Decision {
    let key = key(from: ends.source, to: ends.destination, ends.transport)
    let isRunning = ends.isTCP && !ends.isOpening
    guard let known = connections.find(key, direction) else {
      // It began before its address was a frontend, and somebody else answers it.
      return open(key, hop, isBalanced: !isRunning || hop.receiver == FilterTables.frontendMAC)
    }
    if direction == .ingress, !isRunning, hasMoved(known, to: hop) {
      return open(key, hop, insteadOf: known)
    }
    let stamp = tables.stamp(of: port)
    if known.flags & Flag.stamp == stamp, !ends.isOpening { return .admitted(known) }

    let (real, opening) = origin(of: known)
    let marks = known.marks | (connections.partner(of: known)?.marks ?? Mark.closed)
    let isNew = ends.isOpening && (opening != direction || marks & (Mark.closed | Mark.reset) != 0)
    let mayMove = !isRunning && direction == .egress && opening == .egress
    if isNew || mayMove && !tables.isCurrent(known) { return open(key, hop, insteadOf: known) }
    let rule = known.has(Flag.hairpin) ? 0 : tables.refusal(of: real, opening, at: port)
    if rule != 0, !isRunning, marks & Mark.answered != Mark.answered {
      return open(key, hop, insteadOf: known)
    }
    connections.stamp(known, rule == 0 ? stamp : stamp &- 1)
    if rule == 0 { return .admitted(known) }
    // It stays, or the next frame of its other end would pass for the first of a new one. Where no
    // SYN tells a new one from it, that is not for ever.
    if isRunning { connections.mark(known.slot, Mark.seen) }
    return refuse(real, opening, by: rule)
  }

  /// Whether the rules of now admit a connection that is in the table.
  func admits(_ known: ConntrackEntry) -> Bool {
    let (real, opening) = origin(of: known)
    return known.has(Flag.hairpin) || tables.refusal(of: real, opening, at: port) == 0
  }

  /// What the rules are asked about a connection: who is really at its other end, and who began.
  private func origin(of known: ConntrackEntry) -> (ConnectionKey, FlowDirection) {
    (
      direction == .egress ? known.translation : known.key,
      known.has(Flag.openedHere) ? .egress : .ingress
    )
  }

  func refuse(_ key: ConnectionKey, _ opening: FlowDirection, by rule: UInt16) -> Decision {
    connections.countDenial(by: rule, of: opening == .egress ? key : key.reversed)
    return .ended(.refuse(by: rule))
  }

  /// Decides about the first packet that is seen of a connection.
  private func open(
    _ key: ConnectionKey, _ hop: MACPair, insteadOf old: ConntrackEntry? = nil,
    isBalanced: Bool = true
  ) -> Decision {
    var target = direction == .egress ? tables.target(of: key) : 0
    if !isBalanced { target = min(target, 1) }
    var (real, receiver) = (key, hop.receiver)
    if target > 1, let replica = replica(of: target, for: key) {
      real = ConnectionKey(local: key.local, remote: replica.address, transport: key.transport)
      receiver = replica.mac
    } else if target > 1 || receiver == FilterTables.frontendMAC {
      return .ended(.drop(.noReplica))
    }
    let isHairpin = target > 1 && real.remote.address == key.local.address
    let rule = isHairpin ? 0 : tables.refusal(of: real, direction, at: port)
    guard rule == 0 else { return refuse(real, direction, by: rule) }
    if let old { connections.remove(old) }
    if hop.asksReturn, let client = tables.visibleClient(of: key, through: hop.sender) {
      guard let entered = enter(key, from: client, returningBy: hop.sender) else {
        return .ended(.drop(.connectionTableFull))
      }
      return .admitted(entered)
    }
    // Who goes to a replica directly is tracked as well, as the answers look like a service's.
    let isNeeded = target > 1 || tables.isFiltered(port)
    guard isNeeded || target == 1 || connections.find(key, .ingress) != nil else {
      return .untracked
    }
    if let entered = enter(key, to: real.remote, at: receiver, isHairpin: isHairpin) {
      return .admitted(entered)
    }
    return isNeeded ? .ended(.drop(.connectionTableFull)) : .untracked
  }

  /// Makes the entries of a connection; nil without room.
  private func enter(
    _ key: ConnectionKey, to remote: SocketAddress, at receiver: MACAddress, isHairpin: Bool
  ) -> ConntrackEntry? {
    guard let holder = holder(of: key) else { return nil }
    var flags = tables.stamp(of: port) | Flag.passes(.egress)
    if direction == .egress { flags |= Flag.openedHere }
    let rival = direction == .egress ? connections.find(key, .ingress) : nil
    if remote == key.remote, rival?.has(Flag.translated) != true {
      // Another worker has just entered it.
      if let rival { return rival }
      flags |= Flag.passes(.ingress)
      return connections.insert(
        ConntrackEntry(key, as: key, flags: flags, receiver: receiver), for: holder)
    }
    flags |= Flag.translated | (isHairpin ? Flag.hairpin : 0)
    let address = isHairpin ? key.remote.address : key.local.address
    for turn in 0..<Self.portTryCount {
      let own = turn == 0 ? key.local.port : UInt16(key.hash(seed: turn) >> 48) | 0x8000
      let translation = ConnectionKey(
        local: SocketAddress(address, port: own), remote: remote, transport: key.transport)
      let forth = ConntrackEntry(key, as: translation, flags: flags, receiver: receiver)
      guard connections.rival(of: forth.inverse) == nil else { continue }
      guard let back = connections.insert(forth.inverse, for: holder) else { return nil }
      if let entered = connections.insert(forth, for: holder) { return entered }
      connections.remove(back)
      break
    }
    return nil
  }

  // MARK: Affinity

  /// Who gets a new connection to a frontend; with affinity, who got the client's last one.
  private func replica(
    of frontend: Int, for key: ConnectionKey
  ) -> (address: SocketAddress, mac: MACAddress)? {
    let timeout = MACAddress(bits: UInt64(tables.affinitySeconds(of: frontend)))
    guard timeout.bits != 0 else { return tables.replica(of: frontend, for: key) }
    let client = SocketAddress(key.local.address, port: UInt16(key.transport))
    let asked = ConnectionKey(local: client, remote: key.remote, transport: ConnectionKey.affinity)
    var kept: (address: SocketAddress, mac: MACAddress)?
    if let known = connections.find(asked, .egress) {
      let address = known.translation.remote
      kept = tables.station(of: address, behind: frontend, isNew: true).map { (address, $0) }
      if kept != nil, known.receiver == timeout {
        connections.mark(known.slot, Mark.seen)
        return kept
      }
      connections.remove(known)
    }
    guard let chosen = kept ?? tables.replica(of: frontend, for: key) else { return nil }
    guard let holder = holder(of: key) else { return chosen }
    let reached = ConnectionKey(local: client, remote: chosen.address, transport: asked.transport)
    let flags = Flag.passes(.egress) | Flag.openedHere
    _ = connections.insert(
      ConntrackEntry(asked, as: reached, flags: flags, receiver: timeout), for: holder)
    return chosen
  }

  // MARK: Return paths

  /// Whether the client of a connection now comes by another way than answers take.
  private func hasMoved(_ known: ConntrackEntry, to hop: MACPair) -> Bool {
    if known.hasReturnPath { return known.receiver != hop.sender }
    return hop.asksReturn && !known.has(Flag.openedHere)
      && tables.visibleClient(of: known.key, through: hop.sender) != nil
  }

  /// Makes the entries of a connection whose answers go to a gateway, and whose server sees the
  /// address `client`; returns that of ingress, or nil without room.
  private func enter(
    _ key: ConnectionKey, from client: IPv4Address, returningBy gateway: MACAddress
  ) -> ConntrackEntry? {
    guard let holder = holder(of: key) else { return nil }
    let flags = tables.stamp(of: port) | Flag.passes(.egress) | Flag.translated
    let isKept = client == key.remote.address
    for turn in 0..<(isKept ? 1 : Self.portTryCount) {
      // Below the ports that the gateway takes for connections of its own.
      let other = 1024 &+ UInt16(key.hash(seed: turn) >> 49) % (32_768 - 1024)
      let seen = ConnectionKey(
        local: key.local, remote: isKept ? key.remote : SocketAddress(client, port: other),
        transport: key.transport)
      let answers = ConntrackEntry(seen, as: key, flags: flags, receiver: gateway)
      guard connections.rival(of: answers) == nil else { continue }
      guard let back = connections.insert(answers, for: holder) else { return nil }
      if let entered = connections.insert(answers.inverse, for: holder) { return entered }
      connections.remove(back)
      break
    }
    return nil
  }
}

// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Inet
import Routing
import TestSupport
import Testing

@testable import Forwarding

/// A switch for policy and service tests. Station *n* is at port *n* with address 10.32.0.*n*.
struct FilterBed {
  typealias End = (station: Int, port: UInt16)

  static let reasons: [DropReason] = [.policyRefused, .connectionTableFull, .noReplica]
  static let rest = FilterRule("the rest", admits: false)
  /// The lowest station number that denotes a service frontend.
  static let service = 100

  let bridge: MemorySwitch

  init(keepingConnectionsIn place: AtomicWordsMapping.Backing = .process) throws {
    var options = MemorySwitch.Options()
    (options.stationPortCount, options.endpointCount) = (5, 1)
    bridge = try MemorySwitch(options)
    bridge.model.tracker.backing = place
    for number in 0..<5 { bridge.learn(number, at: behind(port: number)) }
  }

  /// The current filter tables, valid until the next commit.
  var tables: FilterTables { SnapshotReader(memory: bridge.snapshots, worker: 1).refresh().filter }

  static func address(_ station: Int) -> IPv4Address { .init(bits: 0x0A20_0000 + UInt32(station)) }

  static func socket(_ end: End) -> SocketAddress { .init(address(end.station), port: end.port) }

  static func identity(_ station: Int) -> IsolationRules.PermittedSourceAddresses {
    .init(mac: stationMAC(station), addresses: [IPv4Prefix(address(station), clamping: 24)])
  }

  /// `via` overrides the station that supplies the source MAC address.
  static func builder(_ from: Int, _ to: Int, via: Int? = nil) -> FrameBuilder {
    func mac(_ one: Int) -> MACAddress {
      one < service ? stationMAC(one) : FilterTables.frontendMAC
    }
    return FrameBuilder(
      sourceMAC: mac(via ?? from), destinationMAC: mac(to), source: address(from),
      destination: address(to))
  }

  /// Returns a TCP frame with `flags`, or a UDP frame if `flags` is nil.
  static func frame(_ from: End, _ to: End, _ flags: UInt8? = nil, via: Int? = nil) -> [UInt8] {
    let (builder, payload) = (builder(from.station, to.station, via: via), octets(77, 8))
    return flags.map { builder.tcp(sourcePort: from.port, destinationPort: to.port, flags: $0) }
      ?? builder.udp(sourcePort: from.port, destinationPort: to.port, payload: payload)
  }

  /// Returns an ICMP port unreachable error that quotes `frame`, with any UDP checksum zeroed.
  static func error(_ builder: FrameBuilder, about frame: [UInt8]) -> [UInt8] {
    let quoted = Array(frame[14..<40]) + (frame[23] == 17 ? [0, 0] : frame[40..<42])
    let sum = internetChecksum([3, 3] + quoted)
    return builder.ipv4(protocolNumber: 1, payload: [3, 3] + octets(sum) + [0, 0, 0, 0] + quoted)
  }

  static func admit(_ station: Int, to port: UInt16) -> FilterRule {
    FilterRule(
      "one", admits: true, peers: [address(station)...address(station)],
      ports: [6, 17].map { .init(transport: $0, range: port...port) })
  }

  func filter(_ station: Int, ingress: [FilterRule] = [], egress: [FilterRule] = []) {
    bridge.model.setFilters([port(station): PortFilter(ingress: ingress, egress: egress)])
    commit()
  }

  /// Configures two services on port 80 with replicas on port 8080. `weights` is keyed by station.
  func serve(
    _ weights: [Int: UInt16], _ choice: Frontend.Algorithm = .roundRobin, affinity: Int = 0,
    clients: [IPv4Prefix] = []
  ) {
    let replicas = weights.map {
      Frontend.Replica(Self.socket(($0.key, 8080)), mac: stationMAC($0.key), weight: $0.value)
    }
    bridge.model.setFrontends(
      [(0, true), (0, false), (1, false)].map {
        Frontend(
          Self.socket((Self.service + $0, 80)), isUDP: $1, choice: choice, replicas: replicas,
          affinitySeconds: affinity, clients: clients)
      })
    commit()
  }

  private func commit() {
    let isDone = bridge.model.commit()
    #expect(isDone)
  }

  /// Sends a frame from its source station and returns the delivered frames by station.
  @discardableResult
  func send(_ frame: [UInt8]) throws -> [Int: [UInt8]] {
    let sent = try bridge.pass(frame, into: port(Int(frame[11])))
    #expect(try bridge.account.isBalanced && sent.values.allSatisfy { $0.count == 1 })
    return Dictionary(uniqueKeysWithValues: sent.map { (Int($0.key.number), $0.value[0]) })
  }

  func passes(_ from: End, _ to: End, _ flags: UInt8? = nil) throws -> Bool {
    let frame = Self.frame(from, to, flags)
    return try send(frame) == [to.station: frame]
  }

  /// Ages the conntrack table by `seconds`.
  func wait(_ seconds: Int32) {
    bridge.model.tracker.sweep()
    bridge.model.tracker.sweep(seconds: seconds)
  }

  /// Occupies every free conntrack slot.
  func fillTable() {
    let words = tables.connections.words
    for slot in 0..<ConntrackTable.slotCount { _ = words.replace(0, with: 1, at: slot * 4) }
  }

  /// Returns a switch that has dropped one frame for `reason`.
  static func provoked(_ reason: DropReason) throws -> MemorySwitch {
    let bed = try FilterBed()
    bed.filter(2, ingress: [admit(1, to: 80), rest])
    bed.serve([:])
    if reason == .connectionTableFull { bed.fillTable() }
    try bed.send(
      frame((1, 999), (reason == .noReplica ? service : 2, reason == .policyRefused ? 81 : 80)))
    return bed.bridge
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Routing
internal import Wire

/// A conntrack workload: 100,000 connections to a container with 1000 filter rules, of which only
/// the last matches.
struct Connections {
  enum Tracking {
    /// No connection tracking: the baseline.
    case none
    /// Every connection already has a conntrack entry.
    case known
    /// Every frame opens a new connection.
    case new
    /// Connections are translated by a service frontend, without filtering.
    case translated
  }

  static let count: Int = 100_032

  private let tracking: Tracking
  private let table: ConntrackTable?
  private var next: Int = 0

  private static let server: SocketAddress = .init(IPv4Address(bits: 0x0A20_0002), port: 2000)

  init(_ tracking: Tracking, _ fabric: inout Fabric) throws {
    self.tracking = tracking
    if tracking == .translated {
      let replica = Frontend.Replica(
        SocketAddress(IPv4Address(bits: 0x0A20_0003), port: 8080), mac: FrameBytes.receiver(0))
      fabric.model.setFrontends([
        Frontend(Self.server, isUDP: true, choice: .roundRobin, replicas: [replica])
      ])
    } else if tracking != .none {
      let rules = (1...1000).map { (number: UInt16) -> FilterRule in
        let first: UInt32 = 0x0A21_0000 + UInt32(1000 - number) << 9
        return FilterRule(
          "\(number)", admits: true,
          peers: [IPv4Address(bits: first)...IPv4Address(bits: first + 255)],
          ports: [.init(transport: 17, range: (number * 2)...(number * 2))])
      }
      let rest = FilterRule("the rest", admits: false)
      fabric.model.setFilters([Fabric.secondPort: PortFilter(ingress: rules + [rest])])
    }
    guard fabric.model.commit() else { throw Fabric.Refused() }
    let reader = SnapshotReader(memory: fabric.memory, worker: 1)
    table = tracking == .new ? reader.refresh().filter.connections : nil
  }

  private func client(_ number: Int) -> SocketAddress {
    // A translated connection takes two entries.
    let number = number % (tracking == .translated ? Self.count / 2 : Self.count)
    return SocketAddress(
      IPv4Address(bits: 0x0A21_0000 + UInt32(number % 256)), port: UInt16(32_768 + number / 256))
  }

  /// Rewrites the frames' source addresses and ports to those of the next connections.
  mutating func address(_ frames: inout [[UInt8]]) {
    for index in frames.indices {
      var frame = frames[index]
      var bytes = frame.mutableSpan
      bytes.store(client(next).address, at: 26)
      bytes.store(client(next).port, at: 34)
      frames[index] = frame
      // Remove the entry well in advance, so that its slot is cache-cold when it is reused.
      let later = ConnectionKey(local: Self.server, remote: client(next + 20_000), transport: 17)
      if let old = table?.find(later, .ingress) { table?.remove(old) }
      next += 1
    }
  }
}

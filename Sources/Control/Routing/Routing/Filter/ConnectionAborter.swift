// SPDX-License-Identifier: Apache-2.0

import Forwarding
public import Inet
import Wire

/// A replica whose TCP connections through one service are to be reset.
public struct LostReplica: Hashable, Sendable {
  public let address: IPv4Address
  /// The virtual IP.
  public let service: IPv4Address
  /// The clients that keep their connections.
  public let sparedClients: Set<IPv4Address>

  public init(
    _ address: IPv4Address, of service: IPv4Address, sparing clients: Set<IPv4Address> = []
  ) {
    (self.address, self.service, sparedClients) = (address, service, clients)
  }
}

/// Resets the connections of local clients to lost replicas.
///
/// A reset needs the client's sequence number, which the table does not have. A worker therefore
/// answers the client's next segment, and a probe makes a waiting client send one.
struct ConnectionAborter {
  private typealias Flag = ConntrackEntry.Flag
  private typealias Mark = ConntrackEntry.Mark

  private static let probesPerRound: Int = 512
  private static let probesPerConnection: Int = 3

  /// The connections whose clients have not been reset yet. The last is probed next.
  private var pending: [(key: ConnectionKey, probeCount: Int)] = []

  /// The virtual IPs that workers must still answer for, even if their services have ended.
  var services: Set<IPv4Address> { Set(pending.map(\.key.remote.address)) }

  /// Returns whether any connection was marked.
  mutating func abort(_ lost: [LostReplica], in table: ConntrackTable) -> Bool {
    let (byAddress, countBefore) = (Dictionary(grouping: lost, by: \.address), pending.count)
    for slot in 0..<ConntrackTable.slotCount where table.isTaken(slot) {
      guard let entry = table.connection(in: slot), entry.key.protocolNumber == 6,
        entry.has(Flag.passes(.egress)), entry.has(Flag.openedHere), !entry.has(Flag.hairpin),
        let replica = byAddress[entry.translation.remote.address]?.first(where: {
          $0.service == entry.key.remote.address
        }),
        !replica.sparedClients.contains(entry.key.local.address)
      else { continue }
      let marks: UInt64 = entry.marks | (table.partner(of: entry)?.marks ?? 0)
      guard marks & (Mark.reset | Mark.aborted) == 0, marks & Mark.closed != Mark.closed else {
        continue
      }
      table.mark(slot, Mark.aborted)
      // A client that has received a FIN knows of the end, and may still be reading.
      let hasEnded: Bool = marks & Mark.of(tcpFlags: 1, .ingress) & Mark.closed != 0
      pending.append((entry.key, hasEnded ? Self.probesPerConnection : 0))
    }
    return pending.count > countBefore
  }

  /// Returns the frames of the next round. They enter the switch at the port with the MAC address
  /// `sender`, and are translated like a replica's. Those for the clients behind that port itself
  /// are addressed to `sender`, and already translated.
  mutating func probes(
    in table: ConntrackTable, from sender: MACAddress, to clients: [IPv4Address: MACAddress],
    prefix: ContainerIPv6Prefix?
  ) -> [[UInt8]] {
    var frames: [[UInt8]] = []
    var probed: [(key: ConnectionKey, probeCount: Int)] = []
    while frames.count < Self.probesPerRound, let (key, count) = pending.popLast() {
      guard count < Self.probesPerConnection, let entry = table.find(key, .egress),
        entry.marks & (Mark.aborted | Mark.reset) == Mark.aborted
      else { continue }
      func end(_ socket: SocketAddress, _ mac: MACAddress) -> BareTCPSegment.End {
        let ipv6: IPv6Address? = key.isIPv6 ? prefix?.address(of: socket.address) : nil
        return (
          mac, ipv6.map { UnderlayAddress($0) } ?? UnderlayAddress(socket.address), socket.port
        )
      }
      let client: MACAddress? = clients[key.local.address]
      let ends: ConnectionKey = client == nil ? key : entry.translation
      var frame = [UInt8](repeating: 0, count: BareTCPSegment.lengthMax)
      var bytes: MutableSpan<UInt8> = frame.mutableSpan
      let length: Int = BareTCPSegment(
        probeFrom: end(ends.remote, sender), to: end(ends.local, client ?? sender)
      ).write(into: &bytes)
      frames.append(Array(frame[..<length]))
      probed.append((key, count + 1))
    }
    pending = probed + pending
    return frames
  }
}

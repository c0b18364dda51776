// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A packet from the client of a connection on a secondary interface, as a table has logged it.
///
/// The tables log packets in bounded dynamic sets. That needs no reader and no further kernel
/// module, and keeps the refusals that precede a recording of flows.
package struct LoggedPacket: Hashable, Sendable {
  package enum Outcome: String, CaseIterable, Sendable {
    /// A policy has dropped the packet.
    case refused
    /// The packet has passed, and has opened a connection.
    case opened
    /// The packet has passed, and the server has replied.
    case answered

    /// How long a set keeps an element after its last packet.
    package var keptSeconds: Int { self == .refused ? 120 : 30 }

    /// When a set is full, further packets get their verdict, but are not logged.
    package var capacity: Int { self == .refused ? 1024 : 4096 }

    /// A set that lists more elements may be full: expired ones take room until the kernel collects
    /// them.
    package var safeCount: Int { capacity / 8 * 7 }
  }

  package struct Ports: Hashable, Sendable {
    /// 0 unless the packet was refused, so that a set grows with the peers and not with the load.
    package let source: UInt16
    package let destination: UInt16

    package init(source: UInt16 = 0, destination: UInt16 = 0) {
      (self.source, self.destination) = (source, destination)
    }
  }

  package let source: UnderlayAddress
  package let destination: UnderlayAddress
  /// The IP protocol number.
  package let transport: UInt8
  /// Both are 0 for a protocol without ports.
  package let ports: Ports
  package var outcome: Outcome = .refused

  package init(
    from source: UnderlayAddress, to destination: UnderlayAddress, transport: UInt8, ports: Ports
  ) {
    (self.source, self.destination) = (source, destination)
    (self.transport, self.ports) = (transport, ports)
  }
}

/// One reading of the packets that tables have logged.
package struct PacketLog: Sendable {
  /// The time since each packet's last repetition.
  package var ages: [LoggedPacket: Duration] = [:]
  /// Whether a set is so full that it may have turned packets away.
  package var isOverflowing: Bool = false

  package init() {}
}

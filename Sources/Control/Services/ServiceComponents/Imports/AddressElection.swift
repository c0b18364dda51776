// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet

/// Decides whether this host answers ARP for an address that several hosts can serve.
///
/// As in VRRP, the hosts have a fixed order. Each asks those before it for the address once a
/// second, and answers for the address itself while none of them does.
struct AddressElection {
  /// The number of unanswered rounds after which a standby takes over.
  private static let silenceMax: Int = 3
  /// A lost announcement would leave clients with the failed host until their ARP entry expires.
  private static let announcementCount: Int = 3

  private let address: IPv4Address
  /// The MAC addresses of the hosts that come before this one.
  var predecessors: [MACAddress] = []
  private var silentRounds: Int = 0
  private var announcementsLeft: Int = announcementCount

  init(_ address: IPv4Address) { self.address = address }

  var isActive: Bool { predecessors.isEmpty || silentRounds > Self.silenceMax }

  /// Call each second. Returns the packets to send from `mac`.
  mutating func tick(from mac: MACAddress) -> [ARPMessage] {
    silentRounds = min(silentRounds, Self.silenceMax) + 1
    var messages: [ARPMessage] = predecessors.map { .probe(for: address, from: mac, to: $0) }
    if !isActive {
      announcementsLeft = Self.announcementCount
    } else if announcementsLeft > 0 {
      announcementsLeft -= 1
      messages.append(.announcement(of: address, at: mac))
    }
    return messages
  }

  /// Takes a packet that claims or asks for the address. Returns the reply, if any.
  mutating func receive(_ message: ARPMessage, at mac: MACAddress) -> ARPMessage? {
    guard message.senderAddress == address else {
      return message.isRequest && isActive ? message.reply(from: mac) : nil
    }
    if predecessors.contains(message.senderMAC) { silentRounds = 0 }
    // Clients may have believed the other host.
    announcementsLeft = Self.announcementCount
    return nil
  }
}

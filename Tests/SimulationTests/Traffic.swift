// SPDX-License-Identifier: Apache-2.0

/// Bytes on the wire, with the headers of Ethernet, IPv4, and TCP or UDP.
struct Traffic {
  /// TCP bytes, assuming no coalescing of messages and one ACK per two segments.
  var sessions = 0
  /// Heartbeat and probe bytes.
  var datagrams = 0

  var total: Int { sessions + datagrams }

  mutating func countMessage(_ length: Int) {
    let segments = (length + 1447) / 1448
    sessions += length + 66 * (segments + (segments + 1) / 2)
  }

  /// `length` is that of the IP packet, before it is fragmented.
  mutating func countDatagram(_ length: Int) {
    datagrams += length - 20 + 34 * ((length - 20 + 1479) / 1480)
  }
}

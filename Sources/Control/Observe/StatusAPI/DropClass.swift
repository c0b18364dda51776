// SPDX-License-Identifier: Apache-2.0

package import ForwardingAPI

/// What a drop reason means to an operator.
package enum DropClass: CaseIterable, Sendable {
  /// Traffic was lost, or somebody sends what they should not. Unknown reasons count as this.
  case fault
  /// The operator's own rules have refused the frame.
  case refusal
  /// A few occur whenever hosts or containers come and go, or a link is full.
  case transient
  /// Nobody here wanted the frame, and any switch would have discarded it.
  case unwanted

  /// The reasons that are no faults, by their identifiers.
  package static let reasons: [DropClass: Set<String>] = [
    .refusal: ["policyRefused", "otherSubnet", "notGranted", "faultInjected"],
    .transient: [
      "endpointUnknown", "peerUnknown", "meshLoop", "splitHorizon", "samePort", "securityUnknown",
      "keyMissing", "specialMisplaced", "nextHopUnresolved", "portGone", "linkDown", "notAuthentic",
      "notSealed", "queueTooLong", "otherVLAN",
    ],
    .unwanted: ["nobodyToFloodTo", "linkLocal"],
  ]

  /// The heading in `weft status --verbose`; nil if these drops are not shown on a terminal.
  var title: String? {
    switch self {
    case .fault: "Drops"
    case .refusal: "Refused by your rules"
    case .transient: "Normal drops, unless the count keeps growing"
    case .unwanted: nil
    }
  }

  func table(of drops: [DropReport]) -> TextTable {
    var table = TextTable(columns: [("FRAMES", .right), ("REASON", .left), ("WHY", .left)])
    for drop in drops where drop.frames > 0 {
      let kind: DropClass = Self.reasons.first { $1.contains(drop.reason) }?.key ?? .fault
      if kind == self { table.append(["\(drop.frames)", drop.reason, drop.plainSentence]) }
    }
    return table
  }
}

extension DropReport {
  /// Replacements for the daemon's sentences that presuppose a knowledge of Weft's internals.
  package static let plainSentences: [String: String] = [
    "endpointUnknown": "from a host that is not connected",
    "peerUnknown": "from or to a host that was joining or leaving",
    "meshLoop": "came back while the routes between hosts were changing",
    "splitHorizon": "sent here for a container that is behind another VXLAN endpoint",
    "samePort": "the receiver is behind the interface that the frame came from",
    "securityUnknown": "encrypted with a key that this host does not have, as after a reconnect",
    "keyMissing": "no key had been agreed with the other host yet",
    "specialMisplaced": "a heartbeat that was meant for another host or an earlier connection",
    "nextHopUnresolved": "the other host or its router had not answered ARP yet",
    "portGone": "for a container that was being detached",
    "linkDown": "the port had no client, guest or link",
    "notAuthentic": "could not be decrypted: sent before a reconnect, or changed on the way",
    "notSealed": "not encrypted, although that host must encrypt",
    "sleeveMalformed": "a datagram from another host was cut short",
    "controlRingFull": "heartbeats arrived faster than weftd could read them",
    "piecesMissing": "a large frame arrived incomplete, or no buffer was free",
    "tooLongForPort": "longer than the receiver's MTU",
    "transmitRingFull": "the receiver or the network card did not keep up",
    "handOverRingFull": "the worker that sends on that interface did not keep up",
    "connectionTableFull": "a container has more connections than Weft tracks for it",
    "faultInjected": "dropped on purpose, because of a [[fault]] section",
  ]

  var plainSentence: String { Self.plainSentences[reason] ?? sentence }
}

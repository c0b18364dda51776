// SPDX-License-Identifier: Apache-2.0

package import Inet

/// One connection; or, in a summary, all those between two ends that went to one port and fared
/// alike.
package struct FlowReport: Codable, Equatable, Sendable {
  /// What Weft does with its frames.
  package enum Verdict: String, Codable, CaseIterable, Sendable {
    /// They pass.
    case forwarded
    /// A policy refuses them.
    case refused
    /// They are dropped for another reason.
    case dropped
    /// They pass, and would not if the policies that only report were in force.
    case wouldRefuse = "would-refuse"
  }

  /// What its ends have made of it.
  package enum State: String, Codable, Sendable {
    /// Nothing has come back.
    case unanswered
    /// The server has reset it before it was established: nobody listens at the port.
    case rejected
    /// The server has answered.
    case open
    /// Both have closed it.
    case closed
    /// One has reset it later.
    case reset
  }

  /// Who has an address.
  package struct Endpoint: Codable, Hashable, Sendable {
    /// What sort of thing it is.
    package enum Kind: String, Codable, Sendable {
      case container, pod, host
      /// Nobody that a host of Weft tells of.
      case other
    }

    /// Its address on the overlay; 0.0.0.0 if it has one of IPv6 alone.
    package var address: IPv4Address
    /// The one that the connection has, if that is of IPv6.
    package var ipv6: IPv6Address?
    /// What sort of thing it is.
    package var kind: Kind = .other
    /// What people call it; a pod as `namespace/name`.
    package var name: String?
    /// The names by which policies choose it.
    package var names: [String]?
    /// Its namespace, for policies; nil if none can choose it by labels or names.
    package var namespace: String?
    /// Nil if it has none.
    package var labels: [String: String]?
    /// The host that it is, is on, or is reached through.
    package var host: String?
    /// Whether it is, or is on, the host that has made the record.
    package var local: Bool = false

    /// Nobody that is known.
    package init(address: IPv4Address) { self.address = address }

    /// Its name, or else its address.
    package var title: String { name ?? ipv6?.description ?? "\(address)" }
  }

  /// The service that the client has asked for.
  package struct Service: Codable, Hashable, Sendable {
    /// Nil if it is gone by now.
    package var name: String?
    /// Its address.
    package var address: IPv4Address
    /// As that of a `Endpoint`.
    package var ipv6: IPv6Address?
    /// Its port.
    package var port: UInt16

    /// Describes it.
    package init(name: String?, at place: SocketAddress) {
      (self.name, address, port) = (name, place.address, place.port)
    }
  }

  /// What one end has sent, with what was dropped.
  package struct TrafficCounts: Codable, Equatable, Sendable {
    /// A GSO packet counts as the frames that it stands for.
    package var frames: UInt64
    /// With headers, but without the outer ones.
    package var bytes: UInt64

    /// Pairs them.
    package init(frames: UInt64 = 0, bytes: UInt64 = 0) {
      (self.frames, self.bytes) = (frames, bytes)
    }
  }

  /// The same in all records of a connection; nil in a summary.
  package var id: String?
  /// When its first frame was seen, in a summary that of the latest (RFC 3339).
  package var time: String = ""
  /// Whole seconds from then to its last frame; nil in a summary.
  package var seconds: UInt64?
  /// Whether this is its last record; nil in a summary.
  package var ended: Bool?
  /// How many it stands for; nil except in a summary.
  package var connections: UInt64?
  /// `tcp`, `udp`, `sctp`, `icmp`, `icmpv6`, or the number of another protocol.
  package var transport: String
  /// Who opened it.
  package var client: Endpoint
  /// Nil in a summary, and for a protocol without ports.
  package var clientPort: UInt16?
  /// Who was asked; behind a service, the replica.
  package var server: Endpoint
  /// Nil for a protocol without ports.
  package var serverPort: UInt16?
  /// Nil if it went to none.
  package var service: Service?
  /// What Weft does with its frames.
  package var verdict: Verdict = .forwarded
  /// The rule that refuses it or would, or those that admit it; nil if no policy is about it.
  package var rule: String?
  /// True if it passes here, and `rule` refuses it on the other end's host.
  package var refusedElsewhere: Bool?
  /// Why it is dropped, as `weft status` calls that; nil if it is not.
  package var dropReason: String?
  /// What its ends have made of it; in a summary `open` stands for `closed` and `reset`, too.
  package var state: State = .open
  /// True if it began before flows were recorded: the end with the higher port counts as client.
  package var midstream: Bool?
  /// What the client has sent.
  package var sent = TrafficCounts()
  /// What the server has.
  package var received = TrafficCounts()
  /// Those of both that were dropped.
  package var droppedFrames: UInt64 = 0
  /// `kernel`, `worker` or both.
  package var carriedBy: [String] = []

  /// One of which nothing else is known yet.
  package init(_ transport: String, from client: Endpoint, to server: Endpoint, port: UInt16?) {
    (self.transport, self.client, self.server, serverPort) = (transport, client, server, port)
  }

  /// What `transport` says for the number of a protocol.
  package static func transport(_ number: UInt8) -> String {
    switch number {
    case 1: "icmp"
    case 6: "tcp"
    case 17: "udp"
    case 58: "icmpv6"
    case 132: "sctp"
    default: String(number)
    }
  }

  private enum CodingKeys: String, CodingKey {
    case id, time, seconds, ended, connections, client, server, service, verdict, rule, state
    case midstream, sent, received
    case transport = "protocol"
    case clientPort = "client_port"
    case serverPort = "server_port"
    case refusedElsewhere = "refused_elsewhere"
    case dropReason = "drop_reason"
    case droppedFrames = "dropped_frames"
    case carriedBy = "carried_by"
  }
}

/// What all recordings since the daemon's start have had.
package struct FlowCounts: Equatable, Sendable {
  /// Whether there is one now.
  package var isRecording: Bool = false
  /// Records that were made.
  package var records: UInt64 = 0
  /// Connections of TCP, and frames of other protocols, that found no room in the table.
  package var lostInTable: UInt64 = 0
  /// Records that were kept no more when the file could take them.
  package var lostForFile: UInt64 = 0

  /// Those of no recording.
  package init() {}
}

/// The answer to a `FlowQuery`.
package struct FlowPage: Codable, Equatable, Sendable {
  /// The oldest first; in a summary those with the most connections.
  package var flows: [FlowReport] = []
  /// For how long flows have been recorded; nil if they are not.
  package var recordingSeconds: UInt64?
  /// What to ask for as `after`, to get the records that follow.
  package var next: UInt64 = 0
  /// Records since `after` that are kept no more; in a summary, connections it has no room for.
  package var missed: UInt64 = 0
  /// Connections of TCP, and frames of other protocols, that have found no room in the table since
  /// recording began.
  package var lost: UInt64 = 0

  /// That of a host which records nothing.
  package init() {}

  private enum CodingKeys: String, CodingKey {
    case flows, next, missed, lost
    case recordingSeconds = "recording_seconds"
  }
}

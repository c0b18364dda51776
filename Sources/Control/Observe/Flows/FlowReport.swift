// SPDX-License-Identifier: Apache-2.0

package import Inet

/// One connection or, in a summary, all connections with the same endpoints, server port and
/// outcome.
package struct FlowReport: Codable, Equatable, Sendable {
  /// The forwarding decision for a flow.
  package enum Verdict: String, Codable, CaseIterable, Sendable {
    case forwarded
    /// Denied by a network policy, or by a limited host's grant.
    case refused
    /// Dropped for a reason other than policy.
    case dropped
    /// Forwarded, but a report-only policy would deny it.
    case wouldRefuse = "would-refuse"
  }

  /// The observed connection state.
  package enum State: String, Codable, Sendable {
    /// No reply was seen.
    case unanswered
    /// Reset by the server during the handshake: nothing listens on the port.
    case rejected
    /// The server replied.
    case open
    /// Closed by both sides.
    case closed
    /// Reset after being established.
    case reset
  }

  /// The identity of a flow's client or server.
  package struct Endpoint: Codable, Hashable, Sendable {
    package enum Kind: String, Codable, Sendable {
      case container, pod, host
      /// An address unknown to the cluster.
      case other
    }

    /// The overlay IPv4 address; 0.0.0.0 for an IPv6-only endpoint.
    package var address: IPv4Address
    /// The endpoint's address in an IPv6 flow; nil in an IPv4 flow.
    package var ipv6: IPv6Address?
    package var kind: Kind = .other
    /// The display name; `namespace/name` for a pod.
    package var name: String?
    /// The DNS names that policies can select.
    package var names: [String]?
    /// The policy namespace; nil if policies cannot select the endpoint by label or name.
    package var namespace: String?
    package var labels: [String: String]?
    /// The host that runs or routes to this endpoint.
    package var host: String?
    /// Whether the endpoint is on the host that recorded the flow.
    package var local: Bool = false
    /// True if `host` is a limited host, which can invent the endpoint; otherwise nil.
    package var limited: Bool?

    package init(address: IPv4Address) { self.address = address }

    package var title: String { name ?? ipv6?.description ?? "\(address)" }
  }

  /// The service frontend that the client connected to.
  package struct Service: Codable, Hashable, Sendable {
    /// The service's name; nil if the service has since been deleted.
    package var name: String?
    package var address: IPv4Address
    /// The service's address in an IPv6 flow; nil in an IPv4 flow.
    package var ipv6: IPv6Address?
    package var port: UInt16

    package init(name: String?, at place: SocketAddress) {
      (self.name, address, port) = (name, place.address, place.port)
    }
  }

  /// A `weft.allow` or `weft.egress` label that denies the flow.
  package struct RefusingLabel: Codable, Hashable, Sendable {
    /// The Compose service or container that has the label.
    package let owner: String
    package let key: String
    package let value: String
    /// The entry that would allow the flow.
    package let entry: String

    package init(owner: String, key: String, value: String, entry: String) {
      (self.owner, self.key, self.value, self.entry) = (owner, key, value, entry)
    }
  }

  /// Traffic in one direction, including dropped frames.
  package struct TrafficCounts: Codable, Equatable, Sendable {
    /// The number of frames, counting each segment of a GSO packet.
    package var frames: UInt64
    /// The size of the frames, including inner headers but not encapsulation.
    package var bytes: UInt64

    package init(frames: UInt64 = 0, bytes: UInt64 = 0) {
      (self.frames, self.bytes) = (frames, bytes)
    }
  }

  /// The `transport` of a DNS query that is or would be refused. The server has only a name.
  package static let queryTransport: String = "dns"

  /// Identifies the connection across records; nil in a summary.
  package var id: String?
  /// The RFC 3339 time of the first frame; in a summary, of the newest connection.
  package var time: String = ""
  /// The time from the first to the last frame; nil in a summary.
  package var seconds: UInt64?
  /// Whether this is the connection's final record; nil in a summary.
  package var ended: Bool?
  /// The number of aggregated connections; set only in a summary.
  package var connections: UInt64?
  /// `tcp`, `udp`, `sctp`, `icmp`, `icmpv6`, `queryTransport`, or the number of another protocol.
  package var transport: String
  /// The endpoint that opened the connection.
  package var client: Endpoint
  /// The source port; nil in a summary, and for a protocol without ports.
  package var clientPort: UInt16?
  /// The destination; for a service, the selected replica.
  package var server: Endpoint
  /// The destination port; nil for a protocol without ports.
  package var serverPort: UInt16?
  /// The service that the client connected to; nil for a direct connection.
  package var service: Service?
  package var verdict: Verdict = .forwarded
  /// The policy rule that denies (or would deny) the flow, or the rules that allow it; nil if no
  /// policy applies.
  package var rule: String?
  /// True if the flow is forwarded here but `rule` denies it on the remote host.
  package var refusedElsewhere: Bool?
  /// True if the server is Weft's resolver, which the client reaches without a rule.
  package var toResolver: Bool?
  /// The labels that deny the flow at either end; nil if there are none.
  package var refusingLabels: [RefusingLabel]?
  /// The drop reason as named by `weft status`, if the flow is dropped.
  package var dropReason: String?
  /// How far the connection got. In a summary, `open` also covers `closed` and `reset`.
  package var state: State = .open
  /// True if the connection predates the recording; the higher port is then taken as the client's.
  package var midstream: Bool?
  /// Client-to-server traffic.
  package var sent = TrafficCounts()
  /// Server-to-client traffic.
  package var received = TrafficCounts()
  /// The number of dropped frames in both directions.
  package var droppedFrames: UInt64 = 0
  /// The datapaths that forwarded the flow: `kernel`, `worker` or both.
  package var carriedBy: [String] = []

  package init(_ transport: String, from client: Endpoint, to server: Endpoint, port: UInt16?) {
    (self.transport, self.client, self.server, serverPort) = (transport, client, server, port)
  }

  /// Returns the name of an IP protocol number.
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
    case toResolver = "to_resolver"
    case refusingLabels = "refusing_labels"
    case dropReason = "drop_reason"
    case droppedFrames = "dropped_frames"
    case carriedBy = "carried_by"
  }
}

/// Flow recording totals since the daemon started.
package struct FlowCounts: Equatable, Sendable {
  package var isRecording: Bool = false
  /// The number of flow records produced since the daemon started.
  package var records: UInt64 = 0
  /// TCP connections and non-TCP frames not recorded because the flow table was full.
  package var lostInTable: UInt64 = 0
  /// Records evicted before they could be written to the flow file.
  package var lostForFile: UInt64 = 0

  package init() {}
}

/// The response to a `FlowQuery`.
package struct FlowQueryResponse: Codable, Equatable, Sendable {
  /// Oldest first; in a summary, sorted by descending connection count.
  package var flows: [FlowReport] = []
  /// How long recording has been on; nil if it is off.
  package var recordingSeconds: UInt64?
  /// The cursor to pass as `after` for the next page.
  package var next: UInt64 = 0
  /// The number of records evicted since `after`; in a summary, the connections that did not fit.
  package var missed: UInt64 = 0
  /// TCP connections and non-TCP frames lost to a full flow table since recording began.
  package var lost: UInt64 = 0
  /// Why connections may be missing that cannot be counted.
  package var warning: String?

  package init() {}

  private enum CodingKeys: String, CodingKey {
    case flows, next, missed, lost, warning
    case recordingSeconds = "recording_seconds"
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import ForwardingAPI
internal import Inet
internal import Replication
internal import StatusAPI
internal import Wire

/// A snapshot of the display names for the indices in trace records.
struct TraceDisplayNames: Sendable {
  struct Port: Sendable, Equatable {
    var interface: String
    var kind: PortReport.Kind
    /// A container's network namespace.
    var netns: String?
    /// The Kubernetes pod name.
    var pod: String?
  }

  struct Endpoint: Sendable, Equatable {
    var address: UnderlayAddress
    var network: VirtualNetwork
    var port: UInt16
  }

  var ports: [PortIndex: Port]
  var endpoints: [EndpointIndex: Endpoint]
  /// Names of the mesh's peers.
  var peers: [EndpointIndex: String] = [:]
  /// The peers reached over sleeve.
  var sleevePeers: Set<EndpointIndex> = []
  /// The names of deny rules, keyed by ID.
  var rules: [UInt16: String] = [:]
  var kubernetes = KubernetesNamesByAddress()

  /// Formats a port as `weft-1a2b (c1)`, or by number if it no longer exists.
  func text(_ port: PortIndex) -> String {
    guard let named = ports[port] else { return "port \(port.number)" }
    if let pod = named.pod { return "\(named.interface) (\(pod))" }
    let interface: String = named.interface
    return switch named.kind {
    case .host: "\(interface) (host)"
    case .underlay, .uplink: interface
    case .container:
      named.netns.map { "\(interface) (\(ContainerNamespace.label($0)))" } ?? interface
    }
  }

  /// Returns an uplink's VLAN ID, or nil for other ports.
  func vlan(at port: PortIndex) -> UInt16? {
    ports[port].flatMap { $0.kind == .uplink ? VLAN($0.interface)?.number : nil }
  }

  /// Formats a location as `endpoint 192.0.2.2, VNI 42` or `port weft-1a2b (c1)`.
  func text(_ location: Location) -> String {
    guard location.isEndpoint else { return "port \(text(location.port))" }
    if let peer = peers[location.endpoint] { return "peer \(peer)" }
    guard let endpoint = endpoints[location.endpoint] else {
      return "\(location.isPeer ? "peer" : "endpoint") number \(location.endpoint.number)"
    }
    return "endpoint \(endpoint.address), VNI \(endpoint.network)"
  }
}

/// Renders a trace record as readable pipeline steps.
struct TraceFormatter {
  let record: TraceRecord
  let names: TraceDisplayNames

  /// Builds the report for a frame received `milliseconds` after the trace started.
  func frame(milliseconds: Double) -> TraceReport.Frame {
    let port = names.ports[record.port]
    let end: TraceReport.Frame.Outcome =
      record.sentCount == 0 ? .dropped : record.isFlood ? .flooded : .sent
    var frame = TraceReport.Frame(
      worker: UInt32(record.worker), milliseconds: milliseconds,
      port: port?.interface ?? names.text(record.port),
      kind: port?.kind ?? (record.isUnderlay ? .underlay : .container), netns: port?.netns,
      length: record.receivedLength, bytes: TraceFormatter.hexadecimal(bytes[...]), steps: steps,
      end: end, dropReason: record.drop?.identifier)
    frame.pod = port?.pod
    return frame
  }

  /// The captured prefix of the frame, as received.
  private var bytes: [UInt8] {
    (0..<min(Int(record.byteCount), TraceRecord.byteCountMax)).map { record.bytes[$0] }
  }

  private var steps: [TraceReport.Step] {
    var steps: [TraceReport.Step] = []
    func addStep(_ stage: TraceStage, _ text: String) {
      steps.append(TraceReport.Step(stage: stage.label, text: text))
    }
    let last = record.drop == nil ? TraceStage.end : record.dropStage
    if record.isUnderlay { addStep(.open, opened) }
    if let vlan = names.vlan(at: record.port) { addStep(.open, "tag of VLAN \(vlan) taken off") }
    if last.isAtOrAfter(.parse) { addStep(.parse, parsed) }
    if last.isAtOrAfter(.parse), let ends {
      steps.append(TraceReport.Step(stage: "names", text: ends))
    }
    if record.learnResult != .notAsked { addStep(.learn, learned) }
    if record.replica.bits != 0 {
      let pod: String = names.kubernetes.pod(at: record.replica).map { " (\($0))" } ?? ""
      steps.append(TraceReport.Step(stage: "service", text: "to replica \(record.replica)\(pod)"))
    }
    if record.finding != .notAsked { addStep(.lookUp, found) }
    if record.rule != 0 {
      let name = names.rules[record.rule] ?? "a rule that has changed since"
      steps.append(TraceReport.Step(stage: "filter", text: "refused by \(name)"))
    }
    if record.isForEndpoint { addStep(.encapsulate, encapsulated) }
    if let vlan = names.vlan(at: record.exit) { addStep(.encapsulate, "tag of VLAN \(vlan)") }
    addStep(.end, ended)
    return steps
  }

  /// Describes the outer headers and their sender.
  private var opened: String {
    let isOpen = record.drop == nil || record.dropStage != .open
    if isOpen && record.origin.isPeer && record.innerOffset == 0 {
      return "sleeve, \(names.text(record.origin)), \(record.innerLength) bytes inside"
    }
    let whole =
      bytes
      + [UInt8](
        repeating: 0, count: max(0, Int(min(record.receivedLength, 65_535)) - bytes.count))
    let overIPv6: ParsedIPv6? = ParsedIPv6(whole.span, frameLength: whole.count)
    switch overIPv6?.vxlan(whole.span) ?? parseVXLAN(whole.span) {
    case .opened(let outer):
      return "VXLAN from \(outer.source), VNI \(outer.network), \(outer.innerLength) bytes inside"
    case .rejected:
      return openedBySecurity(whole, isOpen: isOpen)
        ?? FrameSummary.text(bytes, length: Int(record.receivedLength)) ?? "no Ethernet header"
    }
  }

  /// Describes an ESP packet's source and SPI. Returns nil for other packets.
  private func openedBySecurity(_ whole: [UInt8], isOpen: Bool) -> String? {
    let overIPv6: ParsedIPv6? = ParsedIPv6(whole.span, frameLength: whole.count)
    let opening: ESPParseResult = overIPv6?.security(whole.span) ?? parseESP(whole.span)
    guard case .opened(let packet) = opening else { return nil }
    let digits = String(packet.identifier, radix: 16)
    let identifier = "0x" + String(repeating: "0", count: 8 - digits.count) + digits
    let beginning = "ESP from \(packet.source), SPI \(identifier)"
    return isOpen ? "\(beginning), VXLAN, \(record.innerLength) bytes inside" : beginning
  }

  private var parsed: String {
    let inner = Array(bytes.dropFirst(Int(record.innerOffset)))
    guard let header = EthernetHeader(inner.span) else { return "no Ethernet header" }
    let summary = FrameSummary.text(inner, length: Int(record.innerLength)) ?? ""
    return "\(header.source) > \(header.destination)  \(summary)"
  }

  /// The names of the IPv4 source and destination. Nil unless one is a pod or a Service.
  private var ends: String? {
    let inner: [UInt8] = Array(bytes.dropFirst(Int(record.innerOffset)))
    // The addresses end the fixed 20-byte header.
    let end: Int = EthernetHeader.length + 20
    guard inner.count >= end, inner.span.loadUInt16(at: 12) == EtherType.ipv4.rawValue
    else { return nil }
    let both: [IPv4Address] = [end - 8, end - 4].map { inner.span.loadIPv4Address(at: $0) }
    guard both.contains(where: { names.kubernetes.title(of: $0) != nil }) else { return nil }
    return both.map { names.kubernetes.title(of: $0) ?? "\($0)" }.joined(separator: " > ")
  }

  private var learned: String {
    switch record.learnResult {
    case .notAsked: ""
    case .inPlace: "known at this \(record.origin.isEndpoint ? "endpoint" : "port")"
    case .unknown: "new, reported to the control plane"
    case .elsewhere: "known at \(names.text(record.learnedLocation)), reported to the control plane"
    }
  }

  private var found: String {
    switch record.finding {
    case .notAsked: ""
    case .station: "station at \(names.text(record.destination))"
    case .group: "multicast or broadcast, flood"
    case .unknown: "unknown unicast, flood"
    case .relay: "for another peer, \(names.text(record.destination)), relayed unchanged"
    }
  }

  private var encapsulated: String {
    let index = record.destination.endpoint
    let isSleeve = record.destination.isPeer && names.sleevePeers.contains(index)
    let overlay = isSleeve ? "sleeve" : "VXLAN"
    guard let endpoint = names.endpoints[index] else { return overlay }
    let target = "\(overlay) to \(UnderlaySocketAddress(endpoint.address, port: endpoint.port))"
    let isDone = record.drop == nil || record.dropStage == .end
    return isDone ? "\(target), \(record.sentLength) bytes" : target
  }

  private var ended: String {
    let reason = record.drop.map { "\($0.sentence) (\($0.identifier))" } ?? ""
    guard record.sentCount > 0 else { return reason }
    guard record.isFlood else { return names.text(record.exit) }
    let receivers = record.receiverCount == 1 ? "1 receiver" : "\(record.receiverCount) receivers"
    guard record.drop != nil else { return receivers }
    return "\(receivers), \(record.receiverCount &- record.sentCount) of them lost it: \(reason)"
  }

  private static func hexadecimal(_ bytes: ArraySlice<UInt8>) -> String {
    bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }
}

extension TraceStage {
  fileprivate var label: String { self == .lookUp ? "look up" : "\(self)" }

  fileprivate func isAtOrAfter(_ other: TraceStage) -> Bool { rawValue >= other.rawValue }
}

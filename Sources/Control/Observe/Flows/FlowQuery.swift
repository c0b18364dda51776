// SPDX-License-Identifier: Apache-2.0

package import APICore
import Inet

/// The filters and limit of `GET /flows`.
///
/// Different parameters are ANDed. Repeated values of one parameter are ORed, except labels, which
/// must all match.
package struct FlowQuery: Equatable, Sendable {
  /// Matches an endpoint by name, name prefix, address or subnet.
  private struct EndpointFilter: Equatable {
    let text: String
    /// The filter's text as an address or subnet; nil if the text is a name.
    let subnet: IPv4Prefix?

    init(_ text: String) {
      self.text = text.lowercased()
      subnet = IPv4Address(text).map { IPv4Prefix($0, clamping: 32) } ?? IPv4Prefix(text)
    }

    func fits(_ address: IPv4Address, called names: [String]) -> Bool {
      if let subnet { return subnet.contains(address) }
      return names.contains { name in
        text.hasSuffix("*")
          ? name.lowercased().hasPrefix(text.dropLast()) : name.lowercased() == text
      }
    }

    func fits(_ party: FlowReport.Endpoint) -> Bool {
      fits(party.address, called: [party.name].compactMap(\.self) + (party.names ?? []))
    }

    func fitsServer(of flow: FlowReport) -> Bool {
      fits(flow.server)
        || flow.service.map { fits($0.address, called: [$0.name].compactMap(\.self)) } == true
    }
  }

  private struct Port: Equatable {
    let number: UInt16?
    let transport: String?
  }

  /// The maximum number of flows per response.
  package static let countMax: Int = 16_384
  /// Each query parameter with a description of its valid values.
  package static let fields: [(name: String, accepted: String)] = [
    ("name", names), ("from", names), ("to", names),
    ("label", "a label of one end, like app=web or app"),
    ("port", "the server's or service's port, like 80, 53/udp or icmp"),
    ("verdict", "forwarded, refused, dropped or would-refuse"),
    ("count", "a number of flows, 1 to \(countMax)"),
    ("after", "the value of next from an earlier response"),
    ("wait", "true, or false to respond at once to a request with after"),
  ]
  private static let names: String =
    "a container, pod, host or service, perhaps with * at the end; or an address or subnet"

  /// The maximum number of flows to return.
  package var count: Int = 50
  /// The sequence number of the first record to return; nil for the latest connections.
  package var after: UInt64?
  /// Whether a query with `after` waits briefly for a first record.
  package private(set) var waits: Bool = true
  private var eitherEndFilters: [EndpointFilter] = []
  private var clients: [EndpointFilter] = []
  private var servers: [EndpointFilter] = []
  /// Required endpoint labels, each `key` or `key=value`.
  private var labels: [String] = []
  private var ports: [Port] = []
  private var verdicts: [FlowReport.Verdict] = []

  package init(count: Int, after: UInt64? = nil) { (self.count, self.after) = (count, after) }

  package init(_ parameters: FormParameters) throws(RequestValidationError) {
    guard parameters.pairs.count <= 64 else {
      throw RequestValidationError("there are too many conditions", accepted: "64 at most")
    }
    for (name, value) in parameters.pairs where !take(value, as: name) {
      let accepted: String? = Self.fields.first { $0.name == name }?.accepted
      throw RequestValidationError(
        "'\(TerminalSanitiser.line(String(value.prefix(64))))' cannot be a flow's \(name)",
        field: name,
        accepted: accepted ?? Self.fields.map(\.name).joined(separator: ", "))
    }
  }

  private mutating func take(_ value: String, as name: String) -> Bool {
    guard 1...512 ~= value.utf8.count else { return false }
    switch name {
    case "name": eitherEndFilters.append(EndpointFilter(value))
    case "from": clients.append(EndpointFilter(value))
    case "to": servers.append(EndpointFilter(value))
    case "label": labels.append(value)
    case "port":
      guard let port = Self.port(value) else { return false }
      ports.append(port)
    case "verdict":
      guard let verdict = FlowReport.Verdict(rawValue: value) else { return false }
      verdicts.append(verdict)
    case "count":
      count = Int(value) ?? 0
      return 1...Self.countMax ~= count
    case "after":
      after = UInt64(value)
      return after != nil
    case "wait":
      waits = value == "true"
      return waits || value == "false"
    default: return false
    }
    return true
  }

  private static func port(_ text: String) -> Port? {
    let parts: [String] = text.lowercased()
      .split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false).map { String($0) }
    let transports: [String] = ["tcp", "udp", "sctp"]
    if parts.count == 1, (transports + ["icmp", FlowReport.queryTransport]).contains(parts[0]) {
      return Port(number: nil, transport: parts[0])
    }
    guard let number = UInt16(parts[0]), parts.dropFirst().allSatisfy(transports.contains) else {
      return nil
    }
    return Port(number: number, transport: parts.dropFirst().first)
  }

  package func matches(_ flow: FlowReport) -> Bool {
    func meets<Condition>(_ all: [Condition], _ test: (Condition) -> Bool) -> Bool {
      all.isEmpty || all.contains(where: test)
    }
    return meets(verdicts) { $0 == flow.verdict }
      && meets(ports) { port in
        port.transport ?? flow.transport == flow.transport
          && (port.number == nil || [flow.serverPort, flow.service?.port].contains(port.number))
      }
      && meets(eitherEndFilters) { $0.fits(flow.client) || $0.fitsServer(of: flow) }
      && meets(clients) { $0.fits(flow.client) } && meets(servers) { $0.fitsServer(of: flow) }
      && (hasLabels(flow.client) || hasLabels(flow.server))
  }

  private func hasLabels(_ party: FlowReport.Endpoint) -> Bool {
    labels.allSatisfy { label in
      party.labels?.contains { label == $0.key || label == "\($0.key)=\($0.value)" } == true
    }
  }
}

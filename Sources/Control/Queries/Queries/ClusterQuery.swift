// SPDX-License-Identifier: Apache-2.0

package import APICore
import FoundationEssentials
package import Inet

/// The body of `POST /queries`: an API request and the hosts that are to answer it.
package struct ClusterQuery: StrictRequest {
  /// The nicknames or peer names of the hosts to ask; nil for all hosts.
  package let hosts: [String]?
  /// The HTTP method; nil for GET.
  private let method: String?
  private let path: String
  private let body: JSONValue?
  /// The `after` cursor of `GET /flows` to send to each host, by peer name.
  package var after: [String: UInt64]?
  /// Whether hosts that have been silent since their last timeout fail at once.
  package var skipsSilentHosts: Bool?

  package static let fields: [(name: String, accepted: String)] = [
    ("hosts", "a list of nicknames or peer names; omit it for all hosts"),
    ("method", "GET, which is the default, POST, PUT or DELETE"),
    ("path", "a percent-encoded path of the API, like /status or /flows?name=db"),
    ("body", "the request's JSON body; with the path up to 16 KiB"),
    ("after", "an object with a value of the parameter after for each peer name"),
    ("skip_silent", "true or false"),
  ]

  private enum CodingKeys: String, CodingKey {
    case hosts, method, path, body, after
    case skipsSilentHosts = "skip_silent"
  }

  /// `hosts` is nil for all hosts.
  package init<Input, Output>(
    _ request: APIRequest<Input, Output>, _ input: Input, hosts: [String]?
  ) throws {
    let parts: RequestParts = try request.input.encode(input)
    (self.hosts, method) = (hosts, request.metadata.method.rawValue)
    path = request.metadata.target(for: parts)
    body = parts.body.isEmpty ? nil : try JSONCoding.decode(JSONValue.self, from: parts.body)
  }

  /// Validates the query and returns the request for one host.
  package func request(for host: PeerName) throws -> RemoteRequest {
    let cursor: String? = after?["\(host)"].map { "\(path.contains("?") ? "&" : "?")after=\($0)" }
    let request = RemoteRequest(
      method: method ?? "GET", target: path + (cursor ?? ""),
      body: try body.map { Array(try JSONCoding.compact($0)) } ?? [])
    let checks: KeyValuePairs<String, Bool> = [
      "method": RequestMetadata.Method(rawValue: request.method) != nil,
      "path": path.hasPrefix("/") && path.utf8.allSatisfy { 0x21...0x7E ~= $0 },
      body == nil ? "path" : "body": request.bytes.count <= QueryLimits.requestLength,
    ]
    guard let field: String = checks.first(where: { !$0.value })?.key else { return request }
    throw Self.invalid(field, "invalid value for '\(field)'")
  }

  /// Resolves `hosts`. A peer name need not be known, since a host can leave between two queries.
  /// A nickname that several hosts have means the `living` one.
  package func select(
    from known: [PeerReference], living: Set<PeerName> = []
  ) throws(RequestValidationError) -> [PeerReference] {
    guard let hosts else { return known }
    var selected: Set<PeerReference> = []
    for word in hosts {
      var named: [PeerReference] = known.filter { $0.nickname == word }
      if !living.isDisjoint(with: named.map(\.name)) {
        named.removeAll { !living.contains($0.name) }
      }
      if named.count == 1 {
        selected.formUnion(named)
      } else if named.isEmpty, let name = PeerName(word) {
        selected.insert(known.first { $0.name == name } ?? PeerReference(name: name, nickname: ""))
      } else {
        let shown: String = TerminalSanitiser.line(String(word.prefix(64)))
        let choices: [String] = named.isEmpty ? known.map(\.nickname) : named.map { "\($0.name)" }
        throw RequestValidationError(
          named.isEmpty ? "there is no host '\(shown)'" : "several hosts are called '\(shown)'",
          field: "hosts",
          accepted: "one of \(choices.sorted().prefix(16).joined(separator: ", "))"
            + (choices.count > 16 ? ", ..." : ""))
      }
    }
    return Array(selected)
  }
}

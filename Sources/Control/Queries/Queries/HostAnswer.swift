// SPDX-License-Identifier: Apache-2.0

package import APICore
package import FoundationEssentials
package import Inet

/// Why a host is missing from the result of a query.
package struct HostFailure: Error, Codable, Equatable, Sendable {
  package enum Reason: String, Codable, Sendable {
    case timeout, disconnected, refused, busy, failed
    /// The host's version of Weft does not support queries.
    case tooOld = "too-old"
    case tooLarge = "too-large"
  }

  package let reason: Reason
  /// The cause and the remedy, to be printed after the host's name.
  package let message: String

  package static let disconnected = HostFailure(
    .disconnected, "not connected; see `weft status connections`")
  package static let openMesh = HostFailure(
    .refused,
    "hosts answer only in a mesh that requires keys or a password; see `weft init --help`")
  /// Also the answer of an earlier version to a request that it does not know.
  package static let notServed = HostFailure(
    .refused, "does not serve this request through the mesh; send it to that host's own socket")
  package static let timeout = HostFailure(.timeout, "did not answer; check that weftd runs there")
  static let tooSlow = HostFailure(
    .timeout, "did not finish its answer in 25 s; add a filter, or ask fewer hosts")
  package static let tooOld = HostFailure(.tooOld, "too old to answer; upgrade Weft on that host")
  static let tooLarge = HostFailure(
    .tooLarge, "the answer is too large; add a filter, or ask fewer hosts")
  static let busy = HostFailure(.busy, "too many queries are in progress; try again")
  package static let unreadable = HostFailure(
    .failed, "the answer cannot be read; run the same version of Weft on both hosts")

  package init(_ reason: Reason, _ message: String) {
    (self.reason, self.message) = (reason, message)
  }
}

/// One host's part of the result of a query: either `response` or `failure`.
package struct HostAnswer<Response: Codable & Sendable>: Codable, Sendable {
  package let name: PeerName
  /// Empty if unknown.
  package let nickname: String
  /// Whether this is the host that ran the query.
  package let local: Bool
  package var response: Response?
  package var failure: HostFailure?

  package var title: String { nickname.isEmpty ? "\(name)" : TerminalSanitiser.line(nickname) }

  package init(_ host: PeerReference, isLocal: Bool, _ result: Result<Response, HostFailure>) {
    (name, nickname, local) = (host.name, host.nickname, isLocal)
    switch result {
    case .success(let value): response = value
    case .failure(let error): failure = error
    }
  }

  /// A response of another format becomes a failure of that host alone.
  package init(from decoder: any Decoder) throws {
    let values = try decoder.container(keyedBy: CodingKeys.self)
    name = try values.decode(PeerName.self, forKey: .name)
    nickname = try values.decode(String.self, forKey: .nickname)
    local = try values.decode(Bool.self, forKey: .local)
    response = try? values.decodeIfPresent(Response.self, forKey: .response)
    guard response == nil else { return }
    failure = try values.decodeIfPresent(HostFailure.self, forKey: .failure) ?? .unreadable
  }
}

/// The response of `POST /queries`.
package struct ClusterAnswer<Response: Codable & Sendable>: Codable, Sendable {
  /// Sorted by nickname.
  package var hosts: [HostAnswer<Response>]

  package init(_ hosts: [HostAnswer<Response>]) { self.hosts = hosts }
}

extension ClusterAnswer<Data> {
  /// Encodes the answer with each response, which must be JSON, inserted as it is.
  package func splicedJSON() throws -> Data {
    var json = Data("{\"hosts\":[".utf8)
    for (index, var host) in hosts.enumerated() {
      let response: Data? = host.response.take()
      if index > 0 { json += ",".utf8 }
      json.append(try JSONCoding.compact(host).dropLast())
      if let response {
        json += ",\"response\":".utf8
        json.append(response)
      }
      json += "}".utf8
    }
    json += "]}".utf8
    return json
  }
}

extension RemoteResponse {
  /// Decoding this type checks the syntax without building values.
  private struct AnyJSON: Decodable {
    init(from decoder: any Decoder) {}
  }

  package init(refusal reason: String) {
    let body: Data? = try? JSONCoding.compact(ErrorReport(error: reason, code: .forbidden))
    self.init(status: 403, body: Array(body ?? Data()))
  }

  /// The body as one JSON value. Binary data becomes a Base64 string.
  package var json: Result<Data, HostFailure> {
    guard status == 200 else { return .failure(failure) }
    guard body.count <= QueryLimits.responseLength else { return .failure(.tooLarge) }
    let data = Data(body)
    guard isJSON else { return .success(Data("\"\(data.base64EncodedString())\"".utf8)) }
    // The decoder would also accept UTF-16 and a byte order mark.
    guard body.prefix(2).allSatisfy({ 1..<0x80 ~= $0 }),
      (try? JSONCoding.decode(AnyJSON.self, from: data)) != nil
    else { return .failure(.unreadable) }
    return .success(data)
  }

  private var failure: HostFailure {
    if self == .busy { return .busy }
    if self == .tooLarge { return .tooLarge }
    guard body.count <= QueryLimits.chunkLength,
      let report = try? JSONCoding.decode(ErrorReport.self, from: Data(body))
    else { return .unreadable }
    let text: String = report.accepted.map { "\(report.error): give \($0)" } ?? report.error
    return HostFailure(status == 403 ? .refused : .failed, TerminalSanitiser.line(text))
  }
}

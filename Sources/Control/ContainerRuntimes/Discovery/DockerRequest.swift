// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials

/// A request of the Docker Engine API that the socket serves.
enum DockerRequest: Equatable, Sendable {
  case ping
  case version
  case info
  /// `limit` is at least 1.
  case containers(ContainerFilter, limit: Int)
  /// By name, ID or the start of an ID.
  case container(String)
  case networks(NetworkFilter)
  case network(String)
  /// The times are in seconds since the Unix epoch.
  case events(DockerFilters, since: Double?, until: Double?)

  /// `path` and `query` are percent-encoded. Any API version is accepted.
  init(method: String, path: String, query: String) throws(DockerRefusal) {
    guard method == "GET" || method == "HEAD" else {
      throw DockerRefusal(405, "this socket of Weft is read-only; use GET or HEAD")
    }
    var parts: [Substring] = path.split(separator: "/")
    if let first = parts.first, first.hasPrefix("v1."), UInt8(first.dropFirst(3)) != nil {
      parts.removeFirst()
    }
    guard let parameters = FormParameters(encoded: query) else {
      throw DockerRefusal(400, "the query is not percent-encoded UTF-8")
    }
    switch parts {
    case ["_ping"]: self = .ping
    case ["version"]: self = .version
    case ["info"]: self = .info
    case ["containers", "json"]:
      let limit: Int = try Self.value("limit", in: parameters) { Int($0) } ?? 0
      let filter = try ContainerFilter(DockerFilters(parameters))
      self = .containers(filter, limit: limit > 0 ? limit : .max)
    case _ where parts.count == 3 && parts[0] == "containers" && parts[2] == "json":
      self = .container(try Self.name(parts[1]))
    case ["networks"]:
      self = .networks(try NetworkFilter(DockerFilters(parameters)))
    case _ where parts.count == 2 && parts[0] == "networks":
      self = .network(try Self.name(parts[1]))
    case ["events"]:
      let since: Double? = try Self.value("since", in: parameters, Self.time)
      let until: Double? = try Self.value("until", in: parameters, Self.time)
      if let since, let until, since > until {
        throw DockerRefusal(400, "the parameter since is after until; give an earlier time")
      }
      self = .events(try DockerFilters(parameters), since: since, until: until)
    default:
      throw DockerRefusal(
        404,
        "this socket of Weft serves only /_ping, /version, /info, /containers/json, "
          + "/containers/ID/json, /networks, /networks/ID and /events")
    }
  }

  /// Clients may repeat the slash that begins a container's name.
  private static func name(_ segment: Substring) throws(DockerRefusal) -> String {
    guard let decoded = FormParameters.decoded(pathPart: segment),
      case let name = String(decoded.trimmingPrefix("/")), DockerName.isName(name)
    else { throw DockerRefusal(400, "give a name or an ID of letters, digits, '_', '.' and '-'") }
    return name
  }

  private static func time(_ text: String) -> Double? {
    Double(text).flatMap { 0...9e9 ~= $0 ? $0 : nil }
  }

  private static func value<Value>(
    _ name: String, in parameters: FormParameters, _ parse: (String) -> Value?
  ) throws(DockerRefusal) -> Value? {
    guard let text = parameters.values(of: name).first, !text.isEmpty else { return nil }
    guard let value = parse(text) else {
      throw DockerRefusal(400, "the parameter \(name) is not a number, or is out of range")
    }
    return value
  }
}

/// An error response in the form of Docker's API.
struct DockerRefusal: Error, Equatable {
  let status: Int
  let message: String

  init(_ status: Int, _ message: String) { (self.status, self.message) = (status, message) }
}

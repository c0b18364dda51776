// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials

/// A request of the Docker Engine API that the socket serves.
enum DockerRequest: Equatable, Sendable {
  case ping
  case version
  /// `limit` is at least 1.
  case containers(DockerFilters, limit: Int)
  /// By name, ID or the start of an ID.
  case container(String)
  case networks(DockerFilters)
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
    case ["containers", "json"]:
      let keys: [String] = ["health", "id", "label", "name", "network", "status"]
      let limit: Int = try Self.value("limit", in: parameters) { Int($0) } ?? 0
      self = .containers(try DockerFilters(parameters, keys), limit: limit > 0 ? limit : .max)
    case _ where parts.count == 3 && parts[0] == "containers" && parts[2] == "json":
      self = .container(try Self.name(parts[1]))
    case ["networks"]:
      self = .networks(try DockerFilters(parameters, ["driver", "id", "name", "scope"]))
    case _ where parts.count == 2 && parts[0] == "networks":
      self = .network(try Self.name(parts[1]))
    case ["events"]:
      self = .events(
        try DockerFilters(parameters, ["container", "event", "label", "scope", "type"]),
        since: try Self.value("since", in: parameters, Self.time),
        until: try Self.value("until", in: parameters, Self.time))
    default:
      throw DockerRefusal(
        404,
        "this socket of Weft serves only /_ping, /version, /containers/json, /containers/ID/json, "
          + "/networks, /networks/ID and /events")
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

/// The parameter `filters`. All keys must match, each with one of its values or all of its labels.
struct DockerFilters: Equatable, Sendable {
  private var values: [String: [String]] = [:]

  /// Docker accepts both `{"KEY": ["VALUE"]}` and `{"KEY": {"VALUE": true}}`.
  init(_ parameters: FormParameters, _ keys: [String]) throws(DockerRefusal) {
    guard let text = parameters.values(of: "filters").first, !text.isEmpty else { return }
    let json = Data(text.utf8)
    if let lists = try? JSONCoding.decode([String: [String]].self, from: json) {
      values = lists
    } else if let sets = try? JSONCoding.decode([String: [String: Bool]].self, from: json) {
      values = sets.mapValues { $0.keys.sorted() }
    } else {
      throw DockerRefusal(400, #"invalid filters; give JSON like {"label": ["KEY=VALUE"]}"#)
    }
    guard values.keys.allSatisfy(keys.contains) else {
      throw DockerRefusal(400, "invalid filter; give \(keys.joined(separator: ", "))")
    }
    guard (values["name"] ?? []).allSatisfy({ DockerName.isName(Self.pattern($0).text) }) else {
      throw DockerRefusal(400, "invalid filter; give a part of a name, with ^ or $ if needed")
    }
  }

  func accepts(_ key: String, where isMatch: (String) -> Bool) -> Bool {
    values[key].map { $0.isEmpty || $0.contains(where: isMatch) } ?? true
  }

  func accepts(_ key: String, _ value: String) -> Bool { accepts(key) { $0 == value } }

  func accepts(labels: [String: String]) -> Bool {
    (values["label"] ?? []).allSatisfy { term in
      guard let sign = term.firstIndex(of: "=") else { return labels[term] != nil }
      return labels[String(term[..<sign])] == String(term[sign...].dropFirst())
    }
  }

  func accepts(name: String) -> Bool {
    accepts("name") { term in
      switch Self.pattern(term) {
      case (let text, true, true): name == text
      case (let text, true, false): name.hasPrefix(text)
      case (let text, false, true): name.hasSuffix(text)
      case (let text, false, false): name.contains(text)
      }
    }
  }

  /// Docker takes a regular expression. Only anchors are understood here, so matching is bounded.
  private static func pattern(_ term: String) -> (text: String, isStart: Bool, isEnd: Bool) {
    let text: Substring = term.trimmingPrefix("^").trimmingPrefix("/?").trimmingPrefix("/")
    let isEnd: Bool = text.hasSuffix("$")
    return (String(text.dropLast(isEnd ? 1 : 0)), text.startIndex != term.startIndex, isEnd)
  }
}

// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Inet
import Reports

/// The request that creates a container, `POST /containers/create`, in any version of the API.
struct CreateRequest {
  private(set) var body: JSONValue
  /// What the container is to be called; nil if Docker is to choose.
  private let name: String?

  /// Whether a head is that of such a request.
  static func isOne(_ head: HTTPMessageHead) -> Bool {
    var parts: ArraySlice<Substring> = head.target.prefix { $0 != "?" }.split(separator: "/")[...]
    if parts.first == "http:" { parts = parts.dropFirst(2) }
    if parts.first?.first == "v" { parts = parts.dropFirst() }
    return head.method == "POST" && parts == ["containers", "create"]
  }

  /// Nil if it is none that Docker would take, so that Docker says why.
  init?(target: String, body bytes: [UInt8]) {
    guard let body = try? JSONCoding.decode(JSONValue.self, from: Data(bytes)),
      case .object = body
    else { return nil }
    self.body = body
    let query: Substring = target.drop { $0 != "?" }.dropFirst()
    name = FormParameters(encoded: query)?.values(of: "name").first.map {
      String($0.trimmingPrefix("/"))
    }
    switch (host, host[anyCase: "Dns"]) {
    case (.null, _), (.object, .null), (.object, .list): break
    default: return nil
    }
  }

  /// The runtime sets up for milliseconds what reads and writes JSON; a parent that has done so
  /// saves each child the time.
  static func warmUp() {
    let sample: String = #"{"a":[1,0.5,true,null,"b",{}]}"#
    _ = try? JSONCoding.compact(CreateRequest(target: "?name=a", body: Array(sample.utf8))?.body)
  }

  private var host: JSONValue {
    get { body[anyCase: "HostConfig"] }
    set { body[anyCase: "HostConfig"] = newValue }
  }

  var environment: [String] { body[anyCase: "Env"].elements.compactMap(\.string) }

  /// The names of the networks that it is to be on; nil if it is to have no network of its own.
  var networks: Set<String>? {
    let mode: String = host[anyCase: "NetworkMode"].string ?? ""
    guard mode != "host", mode != "none", !mode.hasPrefix("container:"),
      body[anyCase: "NetworkDisabled"] != .flag(true)
    else { return nil }
    var names: [String] = [mode]
    if case .object(let endpoints) = body[anyCase: "NetworkingConfig"][anyCase: "EndpointsConfig"] {
      names += endpoints.keys
    }
    return Set(names.map { $0.isEmpty || $0 == "default" ? "bridge" : $0 })
  }

  /// Has the container ask this server first.
  mutating func put(resolver: IPv4Address) {
    let server: JSONValue = .text("\(resolver)")
    host[anyCase: "Dns"] = .list([server] + host[anyCase: "Dns"].elements.filter { $0 != server })
  }

  /// Gives it a label.
  mutating func put(label: String) {
    switch body[anyCase: "Labels"] {
    case .null, .object: body[anyCase: "Labels"][label] = .text("true")
    default: break
    }
  }

  /// Makes its name its host name, as Weave Net does, unless it has one.
  mutating func putHostName(in domain: String) {
    let isUnset: Bool = ["Hostname", "Domainname"].allSatisfy {
      [.null, .text("")].contains(body[anyCase: $0])
    }
    guard isUnset, let name, DockerName.isName(name), name.utf8.count < 64, domain.utf8.count < 64,
      host[anyCase: "UTSMode"].string != "host"
    else { return }
    // Compose makes a container's successor as IDENTIFIER_NAME, and then renames it.
    let head: Substring = name.prefix(while: \.isHexDigit)
    let rest: Substring = name[head.endIndex...]
    let isSuccessor: Bool =
      head.count == DockerName.shortLength && rest.first == "_" && rest.count > 1
    body[anyCase: "Hostname"] = .text(isSuccessor ? String(rest.dropFirst()) : name)
    body[anyCase: "Domainname"] = .text(domain)
  }
}

extension JSONValue {
  /// A member as Docker finds it, whatever the case of its key.
  fileprivate subscript(anyCase key: String) -> JSONValue {
    get { self[spelling(of: key)] }
    set { self[spelling(of: key)] = newValue }
  }

  private func spelling(of key: String) -> String {
    guard case .object(let members) = self, members[key] == nil else { return key }
    return members.keys.first { $0.lowercased() == key.lowercased() } ?? key
  }
}

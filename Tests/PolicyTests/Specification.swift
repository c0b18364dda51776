// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// The text of the specification, asked one connection at a time.
///
/// It reads untyped JSON, and knows neither `NetworkPolicy` nor anything of the compiler.
struct Specification {
  var policies: [JSONValue]
  var pods: [Workload]
  var namespaces: [String: [String: String]]

  struct Connection {
    let client: IPv4Address
    let server: IPv4Address
    let transport: String
    let port: UInt16
  }

  /// Whether the ingress of the server allows it, or the egress of the client.
  func allows(_ connection: Connection, _ type: String) -> Bool {
    let (own, other, rules, peers) =
      type == "Ingress"
      ? (connection.server, connection.client, "ingress", "from")
      : (connection.client, connection.server, "egress", "to")
    guard let subject = pod(own) else { return true }
    var isIsolated = false
    for policy in policies
    where policy["metadata"]["namespace"].string ?? "default" == subject.namespace {
      let spec = policy["spec"]
      var types = spec["policyTypes"].elements.map(\.string)
      if types.isEmpty {
        types = spec["egress"].elements.isEmpty ? ["Ingress"] : ["Ingress", "Egress"]
      }
      guard types.contains(type), matches(spec["podSelector"], subject.labels) else { continue }
      isIsolated = true
      for rule in spec[rules].elements {
        let (peers, ports) = (rule[peers].elements, rule["ports"].elements)
        let hasPeer = peers.isEmpty || peers.contains { matches($0, other, subject.namespace) }
        if hasPeer, ports.isEmpty || ports.contains(where: { matches($0, connection) }) {
          return true
        }
      }
    }
    return !isIsolated
  }

  private func pod(_ address: IPv4Address) -> Workload? {
    pods.first { $0.addresses[0] == address }
  }

  private func matches(_ selector: JSONValue, _ labels: [String: String]) -> Bool {
    if case .object(let wanted) = selector["matchLabels"] {
      for (key, value) in wanted where labels[key] != value.string { return false }
    }
    return selector["matchExpressions"].elements.allSatisfy { one in
      let word = one["operator"].string
      guard let value = labels[one["key"].string ?? ""] else {
        return word == "NotIn" || word == "DoesNotExist"
      }
      return word == "Exists"
        || word == (one["values"].elements.contains(.text(value)) ? "In" : "NotIn")
    }
  }

  private func matches(_ peer: JSONValue, _ address: IPv4Address, _ home: String) -> Bool {
    let block = peer["ipBlock"]
    guard block == .null else {
      let has = { (cidr: JSONValue) in IPv4Prefix(cidr.string ?? "")?.contains(address) == true }
      return has(block["cidr"]) && !block["except"].elements.contains(where: has)
    }
    guard let pod = pod(address), matches(peer["podSelector"], pod.labels) else { return false }
    guard peer["namespaceSelector"] != .null else { return pod.namespace == home }
    var labels = namespaces[pod.namespace] ?? [:]
    labels["kubernetes.io/metadata.name"] = pod.namespace
    return matches(peer["namespaceSelector"], labels)
  }

  private func matches(_ port: JSONValue, _ connection: Connection) -> Bool {
    guard port["protocol"].string ?? "TCP" == connection.transport else { return false }
    switch (port["port"], port["endPort"]) {
    case (.integer(let first), .integer(let last)): return first...last ~= Int128(connection.port)
    case (.integer(let only), _): return only == connection.port
    case (.text(let name), _):
      return (pod(connection.server)?.ports ?? []).contains {
        ($0.name, $0.transport.rawValue, $0.port) == (name, connection.transport, connection.port)
      }
    default: return true
    }
  }
}

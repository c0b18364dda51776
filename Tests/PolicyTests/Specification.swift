// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import Policy

/// A reference implementation of Kubernetes network policies that evaluates one connection at a
/// time.
///
/// Reads untyped JSON, to stay independent of `NetworkPolicy` and the compiler.
struct Specification {
  private let policies: [JSONValue]
  private let pods: [IPv4Address: Workload]
  private let namespaces: [String: [String: String]]

  typealias Rule = (peers: [JSONValue], ports: [JSONValue], namespace: String)

  struct Connection {
    let client: IPv4Address
    let server: IPv4Address
    let transport: String
    let port: UInt16
  }

  init(policies: [JSONValue], pods: [Workload], namespaces: [String: [String: String]]) {
    (self.policies, self.namespaces) = (policies, namespaces)
    self.pods = Dictionary(uniqueKeysWithValues: pods.map { ($0.addresses[0], $0) })
  }

  /// Returns the ingress or egress rules for an address, or nil if it is not isolated.
  func rules(of own: IPv4Address, _ type: String) -> [Rule]? {
    let (rules, peers) = type == "Ingress" ? ("ingress", "from") : ("egress", "to")
    guard let subject = pods[own] else { return nil }
    var found: [Rule]?
    for policy in policies
    where policy["metadata"]["namespace"].string ?? "default" == subject.namespace {
      let spec = policy["spec"]
      var types = spec["policyTypes"].elements.map(\.string)
      if types.isEmpty {
        types = spec["egress"].elements.isEmpty ? ["Ingress"] : ["Ingress", "Egress"]
      }
      guard types.contains(type), matches(spec["podSelector"], subject.labels) else { continue }
      found = found ?? []
      for rule in spec[rules].elements {
        found?.append((rule[peers].elements, rule["ports"].elements, subject.namespace))
      }
    }
    return found
  }

  /// Whether the rules of one end allow a connection with the other.
  func allows(_ connection: Connection, with other: IPv4Address, by rules: [Rule]?) -> Bool {
    guard let rules else { return true }
    return rules.contains { peers, ports, home in
      guard ports.isEmpty || ports.contains(where: { matches($0, connection) }) else {
        return false
      }
      return peers.isEmpty || peers.contains { matches($0, other, home) }
    }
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
    guard let pod = pods[address], matches(peer["podSelector"], pod.labels) else { return false }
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
      return (pods[connection.server]?.ports ?? []).contains {
        ($0.name, $0.transport.rawValue, $0.port) == (name, connection.transport, connection.port)
      }
    default: return true
    }
  }
}

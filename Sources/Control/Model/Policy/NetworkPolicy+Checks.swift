// SPDX-License-Identifier: Apache-2.0

package import APICore
import FoundationEssentials
import Inet

/// Validation that matches the API server's, but also rejects unknown keys.
extension NetworkPolicy {
  /// Validates and decodes a user-written policy. Errors name the field, such as
  /// `spec.ingress[0].from`. `apiVersion` and `kind` are optional.
  package init(checking value: JSONValue) throws(RequestValidationError) {
    try JSONValueWithPath(value: value, path: "").checkPolicy()
    guard let policy = try? JSONCoding.decode(Self.self, from: JSONCoding.compact(value)) else {
      throw RequestValidationError(
        "this is not a policy", accepted: "a NetworkPolicy of networking.k8s.io/v1")
    }
    self = policy
  }
}

/// A JSON value with its field path, for validation errors.
private struct JSONValueWithPath {
  let value: JSONValue
  let path: String

  var isGiven: Bool { value != .null }
  var given: JSONValueWithPath? { isGiven ? self : nil }

  subscript(key: String) -> JSONValueWithPath {
    let isPlain = key.utf8.count <= 64 && key.utf8.allSatisfy { 97...122 ~= $0 | 0x20 }
    let step = isPlain ? key : String(key.cited.dropFirst().dropLast())
    return JSONValueWithPath(value: value[key], path: path.isEmpty ? step : "\(path).\(step)")
  }

  func error(_ problem: String, _ accepted: String) -> RequestValidationError {
    RequestValidationError(
      "\(path.isEmpty ? "the policy" : path) \(problem)", field: path.isEmpty ? nil : path,
      accepted: accepted)
  }

  func unusable(_ accepted: String) -> RequestValidationError {
    let what =
      switch value {
      case .null: "missing or empty"
      case .flag(let flag): "\(flag)"
      case .integer(let number): "the number \(number)"
      case .fraction(let number): "the number \(number)"
      case .text(let text): text.cited
      case .list(let items): items.isEmpty ? "empty" : "a list"
      case .object(let members): members.isEmpty ? "empty" : "a mapping"
      }
    return error("is \(what)", accepted)
  }

  /// Throws unless the value is a mapping with only these keys.
  func expect(keys: [String], ignoring ignored: [String] = []) throws(RequestValidationError) {
    let names = keys.joined(separator: ", ")
    guard case .object(let members) = value else { throw unusable("a mapping with \(names)") }
    if let unknown = Set(members.keys).subtracting(keys + ignored).min() {
      throw self[unknown].error("is not a known field", "only \(names)")
    }
  }

  /// Throws unless the value is a string that satisfies `test`.
  func expect(_ accepted: String, _ test: (String) -> Bool) throws(RequestValidationError) {
    guard let text = value.string, test(text) else { throw unusable(accepted) }
  }

  func expect(oneOf words: [String]) throws(RequestValidationError) {
    try expect(words.joined(separator: " or ")) { words.contains($0) }
  }

  /// Returns the list's items; empty if the field is absent.
  func items() throws(RequestValidationError) -> [JSONValueWithPath] {
    guard isGiven else { return [] }
    guard case .list(let items) = value else { throw unusable("a list") }
    return items.enumerated().map { JSONValueWithPath(value: $1, path: "\(path)[\($0)]") }
  }
}

extension JSONValueWithPath {
  private static let otherMetadata: [String] = [
    "creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "finalizers",
    "generateName", "generation", "managedFields", "ownerReferences", "resourceVersion",
    "selfLink", "uid",
  ]

  fileprivate func checkPolicy() throws(RequestValidationError) {
    try self["kind"].given?.expect(oneOf: ["NetworkPolicy"])
    try self["apiVersion"].given?.expect(oneOf: ["networking.k8s.io/v1"])
    try expect(keys: ["apiVersion", "kind", "metadata", "spec"], ignoring: ["status"])
    let (metadata, spec) = (self["metadata"], self["spec"])
    try metadata.expect(
      keys: ["name", "namespace", "labels", "annotations"], ignoring: Self.otherMetadata)
    try metadata["name"].expect("up to 253 lowercase letters, digits, dots and hyphens") {
      $0.isName(upTo: 253, with: "-.")
    }
    try metadata["namespace"].given?.expect("up to 63 lowercase letters, digits and hyphens") {
      $0.isName(upTo: 63, with: "-")
    }
    try spec.expect(keys: ["podSelector", "policyTypes", "ingress", "egress"])
    try spec["podSelector"].given?.checkSelector(with: ["matchNames", "matchSubnets"])
    for type in try spec["policyTypes"].items() { try type.expect(oneOf: ["Ingress", "Egress"]) }
    for (direction, end) in [("ingress", "from"), ("egress", "to")] {
      for rule in try spec[direction].items() {
        try rule.expect(keys: [end, "ports"])
        for peer in try rule[end].items() {
          if peer["domainNames"].isGiven {
            try peer.checkDomainNames(isEgress: end == "to", ports: rule["ports"])
          } else {
            try peer.checkPeer()
          }
        }
        for port in try rule["ports"].items() { try port.checkPort() }
      }
    }
  }

  private func checkSelector(with extensions: [String]) throws(RequestValidationError) {
    try expect(keys: ["matchLabels", "matchExpressions"] + extensions)
    if let labels = self["matchLabels"].given {
      guard case .object(let members) = labels.value else {
        throw labels.unusable("a mapping like {app: db}")
      }
      for key in members.keys.sorted() {
        try JSONValueWithPath(value: .text(key), path: labels[key].path).checkLabel()
        try labels[key].checkLabelValue()
      }
    }
    for expression in try self["matchExpressions"].items() {
      try expression.expect(keys: ["key", "operator", "values"])
      try expression["key"].checkLabel()
      try expression["operator"].expect(oneOf: ["In", "NotIn", "Exists", "DoesNotExist"])
      let values = try expression["values"].items()
      guard ["In", "NotIn"].contains(expression["operator"].value.string) != values.isEmpty else {
        throw expression["values"].unusable("values for In and NotIn, and none for the others")
      }
      for one in values { try one.checkLabelValue() }
    }
    // An empty list is ambiguous: it could select everything or nothing.
    for key in extensions where self[key].value.elements.isEmpty {
      guard case .object(let members) = value, members[key] != nil else { continue }
      throw self[key].unusable("a list of one or more")
    }
    for name in try self["matchNames"].items() {
      try name.expect("a name like db, or a prefix like db-*") {
        LabelSelector.isExactName($0.hasSuffix("*") ? $0.dropLast() + "a" : $0)
      }
    }
    for subnet in try self["matchSubnets"].items() {
      try subnet.expect("a subnet like 10.32.1.0/24") { IPv4Prefix($0) != nil }
    }
  }

  private func checkLabel() throws(RequestValidationError) {
    try expect("a label like app or example.com/tier") { key in
      !key.isEmpty && key.lowercased().isWord(upTo: 317, with: "-._/")
    }
  }

  private func checkLabelValue() throws(RequestValidationError) {
    try expect("up to 63 letters, digits and - . _, in quotes if it is a number, true or false") {
      $0.lowercased().isWord(upTo: 63, with: "-._")
    }
  }

  private func checkDomainNames(
    isEgress: Bool, ports: JSONValueWithPath
  ) throws(RequestValidationError) {
    let names: JSONValueWithPath = self["domainNames"]
    guard isEgress else { throw names.error("is only for egress", "an ipBlock or selectors") }
    // An older host would apply the other key without the names.
    guard case .object(let members) = value, members.count == 1 else {
      throw error("has domainNames and another key", "domainNames as a list item of its own")
    }
    guard try !names.items().isEmpty else { throw names.unusable("a list of one or more") }
    for name in try names.items() {
      try name.expect(DomainPattern.accepted) { DomainPattern($0) != nil }
    }
    for port in try ports.items() where port["port"].value.string != nil {
      throw port["port"].unusable("a number without quotes, because the rule has domainNames")
    }
  }

  private func checkPeer() throws(RequestValidationError) {
    try expect(keys: ["podSelector", "namespaceSelector", "ipBlock", "domainNames"])
    let (pods, namespaces) = (self["podSelector"], self["namespaceSelector"])
    let block = self["ipBlock"]
    guard block.isGiven != (pods.isGiven || namespaces.isGiven) else {
      throw error(
        block.isGiven ? "has an ipBlock and a selector" : "selects nothing",
        "either an ipBlock or selectors, where {} selects all")
    }
    if let subnets = pods["matchSubnets"].given {
      throw subnets.error("is only for spec.podSelector", "an ipBlock for peers")
    }
    try pods.given?.checkSelector(with: ["matchNames"])
    try namespaces.given?.checkSelector(with: [])
    guard block.isGiven else { return }
    try block.expect(keys: ["cidr", "except"])
    try block["cidr"].expect("a subnet like 10.32.1.0/24, or 10.32.1.5/32 for one address") {
      IPv4Prefix($0) != nil || IPv6Prefix($0) != nil
    }
    let whole = IPv4Prefix(block["cidr"].value.string ?? "")
    for hole in try block["except"].items() {
      try hole.expect("a smaller subnet inside of cidr") { text in
        guard let whole else { return IPv6Prefix(text) != nil }
        return IPv4Prefix(text).map { whole.contains($0.address) && $0.length > whole.length }
          ?? false
      }
    }
  }

  private func checkPort() throws(RequestValidationError) {
    try expect(keys: ["protocol", "port", "endPort"])
    try self["protocol"].given?.expect(oneOf: PolicyPortProtocol.allCases.map(\.rawValue))
    let (port, end) = (self["port"], self["endPort"])
    if case .integer(let first) = port.value, 1...65535 ~= first {
      if case .integer(let last) = end.value, first...65535 ~= last { return }
      if end.isGiven { throw end.unusable("a number from \(first) to 65535") }
      return
    }
    let accepted = "a number from 1 to 65535 without quotes, or a name; a range ends at endPort"
    try port.given?.expect(accepted) {
      $0.isName(upTo: 15, with: "-") && $0.contains(where: \.isLetter)
    }
    if end.isGiven { throw end.error("has no start port", "a number as port") }
  }
}

extension LabelSelector {
  /// Whether `matchNames` can select a container's DNS name, and only that name.
  package static func isExactName(_ name: String) -> Bool {
    1...253 ~= name.utf8.count && !name.hasPrefix(".") && !name.hasSuffix(".")
      && name.utf8.allSatisfy { 0x21...0x7E ~= $0 && !"*\\".utf8.contains($0) }
  }
}

extension String {
  /// Whether the string consists of lower-case letters, digits and `signs`.
  fileprivate func isWord(upTo length: Int, with signs: String) -> Bool {
    utf8.count <= length
      && utf8.allSatisfy { 48...57 ~= $0 || 97...122 ~= $0 || signs.utf8.contains($0) }
  }

  /// Like `isWord`, but the string must begin and end with a letter or digit.
  fileprivate func isName(upTo length: Int, with signs: String) -> Bool {
    guard let first, let last else { return false }
    return isWord(upTo: length, with: signs) && !signs.contains(first) && !signs.contains(last)
  }
}

// SPDX-License-Identifier: Apache-2.0

import APICore

/// Finds the parts of a valid policy that have no effect, or that admit more because they are
/// empty, as after a template's loop over nothing or in a file that was cut short.
///
/// Kubernetes' own ways to say "all" are a key that is left out, and `{}` as a rule or selector.
struct PolicyOmissions {
  struct Finding {
    /// A path such as `spec.ingress[0].from`.
    let field: String
    let problem: String
    let accepted: String
  }

  private(set) var findings: [Finding] = []

  /// `value` is what `policy` was decoded from, where an empty key differs from a missing one.
  init(of policy: NetworkPolicy, writtenAs value: JSONValue) {
    let spec: JSONValue = value["spec"]
    checkSelector("podSelector", of: spec, at: "spec")
    for direction in NetworkPolicy.Direction.allCases {
      let key: String = direction.rawValue.lowercased()
      guard policy.isolates(direction) else {
        // `egress: []` reads like a refusal of all, unless policyTypes shows the intent.
        let isListed: Bool = !(policy.spec.policyTypes ?? []).isEmpty
        guard !policy.rules(direction).isEmpty || !isListed && spec.hasEmpty(key) else { continue }
        add("spec.\(key)", "has no effect", accepted: "\(direction.rawValue) in spec.policyTypes")
        continue
      }
      let peersKey: String = direction == .ingress ? "from" : "to"
      for (index, rule) in spec[key].elements.enumerated() {
        checkRule(rule, peersKey: peersKey, at: "spec.\(key)[\(index)]")
      }
    }
  }

  private mutating func checkRule(_ rule: JSONValue, peersKey: String, at path: String) {
    if rule.hasEmpty(peersKey) {
      add(
        "\(path).\(peersKey)", "is empty, so the rule admits everybody",
        accepted: "a list of peers; leave out the key for everybody, or the rule for nobody")
    }
    if rule.hasEmpty("ports") {
      add(
        "\(path).ports", "is empty, so the rule admits all ports",
        accepted: "a list of ports; to admit all, leave out the key")
    }
    for (index, peer) in rule[peersKey].elements.enumerated() {
      let place: String = "\(path).\(peersKey)[\(index)]"
      // Generators write `podSelector: null` beside a block.
      if peer["ipBlock"] == .null { checkSelector("podSelector", of: peer, at: place) }
      if peer["namespaceSelector"] != .null {
        checkSelector("namespaceSelector", of: peer, at: place)
      }
      if peer["ipBlock"].hasEmpty("except") {
        add(
          "\(place).ipBlock.except", "is empty, so the rule admits the whole block",
          accepted: "a list of subnets; to admit all, leave out the key")
      }
    }
  }

  private mutating func checkSelector(_ key: String, of parent: JSONValue, at path: String) {
    guard case .object(let members) = parent, let selector: JSONValue = members[key] else { return }
    if case .object(let conditions) = selector {
      guard !conditions.isEmpty, conditions.keys.allSatisfy(selector.hasEmpty) else { return }
    }
    add(
      "\(path).\(key)", "has no condition, so it selects all",
      accepted: "a condition like matchLabels: {app: web}, or {} for all")
  }

  private mutating func add(_ field: String, _ problem: String, accepted: String) {
    findings.append(Finding(field: field, problem: problem, accepted: accepted))
  }
}

extension JSONValue {
  /// Whether this mapping has the key, with nothing, `[]` or `{}` as its value.
  fileprivate func hasEmpty(_ key: String) -> Bool {
    guard case .object(let members) = self, let member: JSONValue = members[key] else {
      return false
    }
    return member == .null || member == .list([]) || member == .object([:])
  }
}

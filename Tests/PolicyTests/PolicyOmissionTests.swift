// SPDX-License-Identifier: Apache-2.0

import Policy
import Testing

@Suite struct PolicyOmissionTests {
  private func warnings(_ spec: String) throws -> [String] {
    var found: [String] = []
    let text: String = "metadata: {name: db}\nspec:\n  " + spec.replacing("\n", with: "\n  ")
    _ = try PolicyFileParser.read(text.utf8, name: "p.yaml") { found.append($0) }
    return found
  }

  @Test(arguments: [
    ("ingress:\n- from:", "4:5: spec.ingress[0].from"),
    ("ingress: [{}, {from: []}]", "spec.ingress[1].from"),
    ("egress: [{to: [], ports: [{port: 53}]}]", "spec.egress[0].to"),
    ("ingress: [{from: [{podSelector: {}}], ports: []}]", "spec.ingress[0].ports"),
    ("ingress:\n- from:\n  - podSelector:\n      matchLabels:", "from[0].podSelector"),
    ("ingress: [{from: [{podSelector: null, namespaceSelector: {}}]}]", "from[0].podSelector"),
    ("ingress: [{from: [{namespaceSelector: {matchLabels: {}}}]}]", "from[0].namespaceSelector"),
    ("egress: [{to: [{ipBlock: {cidr: 0.0.0.0/0, except: []}}]}]", "ipBlock.except"),
    ("podSelector: {matchExpressions: []}", "spec.podSelector"),
    ("policyTypes: [Ingress]\negress: [{ports: [{port: 53}]}]", "4:3: spec.egress"),
    ("policyTypes: [Egress]\ningress: [{ports: [{port: 80}]}]", "spec.ingress"),
    ("egress: []", "spec.egress"),
  ])
  func anOmissionIsNamedByItsField(spec: String, field: String) throws {
    let found: [String] = try warnings(spec)
    #expect(found.count == 1 && found[0].contains("\(field) of default/db "), "\(found)")
  }

  @Test(arguments: [
    "podSelector: {}", "ingress: []", "ingress: [{}]", "ingress: [{ports: [{port: 80}]}]",
    "ingress: [{from: [{podSelector: {}}, {namespaceSelector: {}}]}]",
    "policyTypes: [Egress]\negress: []", "policyTypes: [Ingress]\negress: []",
    "podSelector: {matchLabels: {app: db}, matchExpressions: []}",
    "ingress: [{from: [{ipBlock: {cidr: 10.0.0.0/8}, podSelector: null}]}]",
  ])
  func theUsualWaysToSayAllOrNoneGetNoWarning(spec: String) throws {
    #expect(try warnings(spec) == [])
  }
}

// SPDX-License-Identifier: Apache-2.0

import Policy
import PolicyRules
import Routing
import Testing

@Suite struct DomainNamesTests {
  @Test(arguments: [
    "ingress: [from: [domainNames: [a.test]]]", "egress: [to: [domainNames: []]]",
    "egress: [to: [{domainNames: [a.test], podSelector: {}}]]",
    "egress: [{to: [domainNames: [a.test]], ports: [port: https]}]",
    "egress: [to: [domainNames: [db]]]", "egress: [to: [domainNames: ['192.0.2.1']]]",
    "egress: [to: [domainNames: ['*']]]", "egress: [to: [domainNames: ['a.*.test']]]",
    "egress: [to: [domainNames: ['a..test']]]", "egress: [to: [domainNames: ['a.test:443']]]",
  ])
  func invalidUsesAreRejected(_ spec: String) {
    let error = #expect(throws: (any Error).self) {
      try policies("{metadata: {name: p}, spec: {\(spec)}}")
    }
    #expect(String(describing: error).contains("domainNames"))
  }

  @Test(arguments: [
    ("", true), ("to: [domainNames: [a.test]]", true), ("to: [podSelector: {}]", false),
    ("to: [domainNames: [a.test]], {}", false),
  ])
  func namesOrNoEgressRestrictQueries(_ rules: String, _ isRestricted: Bool) throws {
    let text = "{metadata: {name: p}, spec: {policyTypes: [Egress], egress: [\(rules)]}}"
    var compiler = PolicyCompiler(policies: try policies(text), workloads: [])
    #expect((compiler.filter(of: Workload()).externalNames == .listed) == isRestricted)
  }

  @Test func anIntersectionIsTheNarrowerPattern() throws {
    let wide = try #require(DomainPattern("*.A.test."))
    for (text, isWithin) in [
      ("x.a.test", true), ("*.x.a.test", true), ("a.test", false), ("xa.test", false),
    ] {
      let other = try #require(DomainPattern(text))
      #expect(wide.intersection(other) == (isWithin ? other : nil))
      #expect(other.intersection(wide) == wide.intersection(other))
    }
  }
}

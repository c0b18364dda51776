// SPDX-License-Identifier: Apache-2.0

import Inet
import Policy
import PolicyRules
import Routing
import Testing

@Suite struct RuleLimitTests {
  /// Creates policies that select all pods, with the given numbers of two-entry rules.
  private func compiler(_ counts: [String: Int], _ limits: RuleLimits) throws -> PolicyCompiler {
    let texts = counts.map { name, count in
      let rules = (1...count).map { "{ports: [{port: \($0)}]}" }.joined(separator: ",")
      return "{metadata: {name: \(name)}, spec: {ingress: [\(rules)]}}"
    }
    var compiler = PolicyCompiler(
      policies: try policies(texts.joined(separator: "\n---\n")), workloads: [])
    compiler.limits = limits
    return compiler
  }

  @Test(arguments: [(10, 100), (100, 18)])
  func largestPolicyAdmitsNobodyAndStillIsolates(_ ofOne: Int, _ ofAll: Int) throws {
    var limits = RuleLimits()
    (limits.policyEntryCountMax, limits.entryCountMax) = (ofOne, ofAll)
    var compiler = try compiler(["a": 8, "b": 2], limits)
    _ = compiler.filter(of: NinePods.pods[0])
    #expect(compiler.omitted == ["default/a"])
    #expect(compiler.filter(of: NinePods.pods[0]).ingress.map(\.admits) == [true, true, false])
  }

  @Test func rulesPastTheLimitOfAWorkloadAdmitNobody() throws {
    var limits = RuleLimits()
    limits.ruleCountMax = 3
    var compiler = try compiler(["a": 2, "b": 2], limits)
    #expect(compiler.filter(of: NinePods.pods[0]).ingress.map(\.admits) == [true, true, false])
    #expect(compiler.overRuleLimit == [NinePods.pods[0].addresses[0]])
  }
}

// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import Inet
import Policy
import PolicyRules
import Routing
import Testing

@Suite struct CompilerTests {
  @Test func rulesHaveTheNamesOfTheirPolicies() throws {
    let more = "\n---\n{metadata: {name: all}, spec: {}}"
    var compiler = PolicyCompiler(policies: try policies(firstExample + more), workloads: [])
    let filter = compiler.filter(of: NinePods.pods[0], host: [address("10.0.0.99")])
    #expect(
      filter.ingress.map(\.name)
        == ["own host", "default/db ingress[0]", "ingress isolated by default/all, default/db"])
    #expect(filter.egress.map(\.name) == ["default/db egress[0]", "egress isolated by default/db"])
    #expect(compiler.filter(of: NinePods.pods[3], host: [address("10.0.0.99")]) == PortFilter())
  }

  @Test func namesAndSubnetsChoose() throws {
    let text = """
      metadata: {name: p}
      spec:
        podSelector: {matchSubnets: [10.0.0.0/31]}
        ingress: [from: [podSelector: {matchNames: [Front*, clien, db]}]]
      """
    var compiler = PolicyCompiler(policies: try policies(text), workloads: NinePods.pods)
    #expect(
      compiler.filter(of: NinePods.pods[0]).ingress.first?.peers
        == [address("10.0.0.1")...address("10.0.0.2")])
    #expect(compiler.filter(of: NinePods.pods[1]) == PortFilter())
  }

  @Test(arguments: [
    #""from":[{"serviceAccounts":{}}]"#, #""ports":[{"protocol":"QUIC"}]"#,
    #""ports":[{"port":9,"endPort":8},{"port":70000}]"#,
    #""from":[{"podSelector":{"matchExpressions":[{"key":"role","operator":"Like"}]}}]"#,
    #""from":[{"ipBlock":{"cidr":"10.0.0.0/8","except":["010.0.0.0/9"]}}]"#,
  ])
  func whatIsNotUnderstoodAdmitsNobody(_ rule: String) throws {
    let text = #"{"metadata":{"name":"p"},"spec":{"later":1,"ingress":[{\#(rule)}]}}"#
    let policy = try JSONCoding.decode(NetworkPolicy.self, from: Data(text.utf8))
    var compiler = PolicyCompiler(policies: [policy], workloads: NinePods.pods)
    #expect(compiler.filter(of: NinePods.pods[0]).ingress.map(\.admits) == [false])
    let value = try JSONCoding.decode(JSONValue.self, from: JSONCoding.compact(policy))
    #expect(throws: RequestValidationError.self) { try NetworkPolicy(checking: value) }
  }

  @Test func nodeOfALargeClusterGetsShortFilters() throws {
    let pods = (0..<10_000).map {
      Workload(labels: ["app": "a\($0 / 10)"], addresses: [IPv4Address(bits: UInt32($0))])
    }
    let first = try policies("{metadata: {name: p}, spec: {ingress: [from: [podSelector: {}]]}}")[0]
    let all = (0..<1000).map { index in
      var policy = first
      policy.spec.ingress?[0].from?[0].podSelector?.matchLabels = ["app": "a\(index)"]
      policy.spec.podSelector = policy.spec.ingress?[0].from?[0].podSelector
      return policy
    }
    var compiler = PolicyCompiler(policies: all, workloads: pods)
    for index in stride(from: 0, to: pods.count, by: 100) {
      let peers = pods[index].addresses[0]...pods[index + 9].addresses[0]
      #expect(compiler.filter(of: pods[index]).ingress.map(\.peers) == [[peers], nil])
    }
  }
}

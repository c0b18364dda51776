// SPDX-License-Identifier: Apache-2.0

import Foundation
import IPAMAPI
import Inet
import Testing

@testable import weft_kube

@Suite struct NetworkConditionTests {
  let cluster = NodePeerMapping(identity: "it")
  let start = ContinuousClock.now

  @Test(arguments: [("WeftIsUp", false), ("OtherIsUp", nil)] as [(String, Bool?)])
  func onlyWeftsOwnWordCountsAsUp(reason: String, expected: Bool?) throws {
    let text = """
      {"metadata": {"name": "a"}, "status": {"conditions":
        [{"type": "NetworkUnavailable", "status": "False", "reason": "\(reason)"}]}}
      """
    let node = try JSONDecoder().decode(ClusterNode.self, from: Data(text.utf8))
    #expect(node.isNetworkUnavailable == expected)
  }

  @Test(arguments: [
    ("linux", "amd64", true), ("linux", "arm64", true), ("linux", "s390x", false),
    ("windows", "amd64", false),
  ])
  func weftIsExpectedOnTheNodesOfTheDaemonSet(system: String, kind: String, expected: Bool) throws {
    let text = """
      {"metadata": {"name": "a",
        "labels": {"kubernetes.io/os": "\(system)", "kubernetes.io/arch": "\(kind)"}}}
      """
    let node = try JSONDecoder().decode(ClusterNode.self, from: Data(text.utf8))
    #expect(node.canRunWeft == expected)
  }

  @Test func nodeIsUnavailableOnceWeftdIsAwayForLongerThanARestart() {
    var condition = NodeNetworkCondition(of: cluster, seenFrom: "a")
    func verdict(_ said: Bool?, isUp: Bool, at second: Int) -> NodeNetworkCondition.Verdict? {
      let node = ClusterNode(name: "a", isNetworkUnavailable: said)
      let change = condition.own(
        among: ["a": node], isUp: isUp, isSelected: true, at: start + .seconds(second))
      guard case .set(let verdict) = change else { return nil }
      return verdict
    }
    #expect(verdict(nil, isUp: true, at: 0) == .up)
    #expect(verdict(false, isUp: false, at: 1) == nil)
    #expect(verdict(false, isUp: true, at: 9) == nil)
    #expect(verdict(false, isUp: false, at: 15) == nil)
    #expect(verdict(false, isUp: false, at: 25) == .down)
    #expect(verdict(true, isUp: false, at: 26) == nil)
    #expect(verdict(true, isUp: true, at: 27) == .up)
    // weftd hangs, so the next status query returns late.
    #expect(verdict(false, isUp: false, at: 57) == .down)
  }

  @Test func firstThreeNodesSpeakForOneThatIsOutOfReach() {
    let names = ["a", "b", "c", "d", "gone", "known"]
    let nodes = Dictionary(
      uniqueKeysWithValues: names.map {
        ($0, ClusterNode(name: $0, isNetworkUnavailable: $0 == "known"))
      })
    let shares = names.map {
      AllocationReport.PeerTotal(
        owner: cluster.peer(of: $0), count: 1, isReachable: $0.count == 1, goneSeconds: nil)
    }
    let times = names.prefix(4).compactMap { name in
      var condition = NodeNetworkCondition(of: cluster, seenFrom: name)
      return (0...100).first { second in
        condition.suspects(among: nodes, shares: shares, at: start + .seconds(second)) == ["gone"]
      }
    }
    #expect(times.sorted() == [15, 30, 45])
  }
}

// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import MeshAPI
import Testing

@testable import weft_kube

/// Each word is a node: the state of its key, `open`, or `new` for one without a router.
private func nodes(_ states: String) -> [ClusterNode] {
  states.split(separator: " ").enumerated().map { index, word in
    var node = ClusterNode(name: "n\(index)")
    node.showsRouter = word != "new"
    node.hostKey = NodeKey.State(rawValue: String(word)).map {
      NodeKey(key: Array(repeating: UInt8(index), count: 32), state: $0)
    }
    return node
  }
}

private func outcome(
  _ choice: EncryptionChoice, _ recorded: NetworkRecord.Encryption?, _ states: String,
  hasOtherPeers: Bool = false
) -> String {
  let next = choice.encryption(after: recorded, among: nodes(states), hasOtherPeers: hasOtherPeers)
  return "\(next) \(choice.mode(under: next, among: nodes(states)))"
}

private func obstacle(
  _ choice: EncryptionChoice, _ encryption: NetworkRecord.Encryption, _ states: String,
  weave: Bool = false
) -> String? {
  var record = NetworkRecord(range: RangeChooser.defaultRange, isDivided: true)
  (record.encryption, record.hasWeavePassword) = (encryption, weave)
  return choice.obstacle(under: record, among: nodes(states))
}

@Suite struct EncryptionChoiceTests {
  @Test func onlyANewClusterIsEncryptedUnasked() {
    #expect(outcome(EncryptionChoice(), nil, "new") == "on required")
    #expect(outcome(EncryptionChoice(), .on, "open new") == "on required")
    #expect(outcome(EncryptionChoice(), .off, "open open") == "off none")
    #expect(outcome(EncryptionChoice(), nil, "new", hasOtherPeers: true) == "off none")
    #expect(outcome(EncryptionChoice(wanted: false), nil, "new") == "off none")
  }

  @Test func secretTakesPrecedence() {
    let choice = EncryptionChoice(wanted: true, hasSecret: true)
    #expect(outcome(choice, nil, "new") == "off none")
    #expect(obstacle(choice, .off, "open open") == nil)
    #expect(obstacle(choice, .off, "required open")?.contains("delete the Secret") == true)
  }

  @Test func aMissingPasswordNeverOpensTheCluster() {
    let lost = EncryptionChoice(wanted: true, hadSecret: true)
    #expect(obstacle(lost, .starting, "open open")?.contains("restore the Secret") == true)
    #expect(obstacle(lost, .on, "required open") == nil)
    let (new, moved) = (EncryptionChoice(), EncryptionChoice(hasWeavePassword: true))
    #expect(obstacle(new, .starting, "active open new", weave: true)?.hasSuffix("node n1") == true)
    #expect(obstacle(moved, .starting, "active open new", weave: true) == nil)
    #expect(obstacle(new, .starting, "active open new") == nil)
  }

  @Test func keysAreOptionalUntilANodeRequiresThem() {
    #expect(outcome(EncryptionChoice(wanted: true), .off, "open open") == "starting optional")
    #expect(outcome(EncryptionChoice(), .starting, "active open new") == "starting optional")
    #expect(outcome(EncryptionChoice(), .starting, "active required new") == "on required")
  }

  @Test func alteredRecordDoesNotTurnEncryptionOff() {
    #expect(outcome(EncryptionChoice(), .off, "required new") == "on required")
    #expect(outcome(EncryptionChoice(hadKey: true), .off, "open") == "starting optional")
  }

  @Test func keysAreDroppedOnlyWhenNoNodeRequiresThem() {
    #expect(outcome(EncryptionChoice(wanted: false), .on, "offered required") == "off optional")
    #expect(outcome(EncryptionChoice(wanted: false), .off, "offered offered") == "off none")
  }

  @Test func nodesThatRunWithoutAKeyAreWaitedFor() {
    #expect(EncryptionChoice.stragglers(among: nodes("active offered open new")) == ["n1", "n2"])
  }
}

@Suite struct NodeKeyTests {
  private let text = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE="

  private func node(_ name: String, _ annotation: String) throws -> ClusterNode {
    let json = #"{"metadata":{"name":"\#(name)","annotations":{"weft.key":"\#(annotation)"}}}"#
    return try KubernetesClient.decode(ClusterNode.self, Data(json.utf8))
  }

  @Test func storedFormatNeverChanges() {
    #expect(NodeKey("\(text) active later")?.description == "\(text) active")
  }

  @Test(arguments: ["", "AQEB required", "required", #"x\n02:00:00:00:00:01 y z"#])
  func malformedKeyAdmitsNobody(annotation: String) throws {
    let node = try node("a", annotation)
    #expect(node.hasMalformedKey)
    #expect(MemberList(of: ["a": node], in: NodePeerMapping(identity: "it")).members.isEmpty)
  }

  @Test func copiedKeyLeavesItsOwnerListed() throws {
    let cluster = NodePeerMapping(identity: "it")
    let all = ["a": try node("a", "\(text) required"), "b": try node("b", "\(text) offered")]
    let list = try MemberList(text: MemberList(of: all, in: cluster).text)
    #expect(list.members[cluster.peer(of: "a").name]?.key == KeyText.decode(text))
    #expect(list.members[cluster.peer(of: "b").name]?.isPending == true)
  }
}

// SPDX-License-Identifier: Apache-2.0

import Policy
import Reports
import TestSupport
import Testing

@Suite struct PolicyFileTests {
  private static let list: String = #"""
    %YAML 1.1
    --- # as kubectl prints it
    apiVersion: v1
    items:
    - kind: NetworkPolicy
      metadata:
        annotations:
          kubectl.kubernetes.io/last-applied-configuration: |
            {"kind": "NetworkPolicy"} # &
          folded: a text that is
            - too long, see http://example.com/#a
          quoted: 'it''s: also
            too long'
        creationTimestamp: "2024-01-01T00:00:00Z"
        managedFields:
        - fieldsV1:
            f:metadata:
              .: {}
        name: "\u0061\
          b"
      spec:
        podSelector: {matchLabels: {'on': no, v: "1",}}  # comment
      status: {folded: in flow
        style}
    kind: List
    ...
    ---
    """#

  @Test func listOfKubectlIsRead() throws {
    let read = try policies(Self.list)
    #expect(read.map(\.fullName) == ["default/ab"])
    #expect(read[0].spec.podSelector?.matchLabels == ["on": "no", "v": "1"])
  }

  @Test func otherSpellingsMeanTheSame() throws {
    let expected = try policies(firstExample)
    let json = try JSONForm.pretty(expected)
    for text in [
      "\u{FEFF}" + firstExample.replacing("\n", with: " \r\n\r\n"), json,
      firstExample.replacing(" ", with: "\u{A0}"), json.replacing("  ", with: "\t"),
      "  " + firstExample.replacing("\n", with: " # a: b\n  "), json.filter { !$0.isWhitespace },
    ] { #expect(try policies(text) == expected) }
    let wide = ("\u{FEFF}" + firstExample).utf16.flatMap { octets($0.byteSwapped) }
    #expect(try PolicyFile.read(wide, name: "") == expected)
  }

  @Test(arguments: [
    ("  ingress:", "  ingres:", "13: spec.ingres is no known field"),
    ("- to:", "- from:", "29: spec.egress[0].from is no known field"),
    ("apiV", "```yaml\napiV", "1: a fence"),
    ("kind: NetworkPolicy", "kind: Pod", "2: kind is 'Pod'"),
    ("role: db", "role: 1", "9: spec.podSelector.matchLabels.role is the number 1"),
    ("role: db", "role:db", "8: spec.podSelector.matchLabels is 'role:db'"),
    ("6379", "65536", "27: spec.ingress[0].ports[0].port is the number 65536"),
    ("6379", "80-90", "27: spec.ingress[0].ports[0].port is '80-90'"),
    ("6379", "9\n      endPort: 8", "28: spec.ingress[0].ports[0].endPort is the number 8"),
    ("TCP", "tcp", "26: spec.ingress[0].ports[0].protocol is 'tcp': give TCP"),
    ("172.17.1.0", "172.18.1.0", "18: spec.ingress[0].from[0].ipBlock.except[0] is"),
    ("- namespaceS", "  namespaceS", "15: spec.ingress[0].from[0] has an ipBlock and"),
    ("  egress:", "  ingress:", "28: 'ingress' comes twice"),
    ("  egress:", "\tegress:", "28: a tabulator"), ("  egress:", " egress:", "28: this line"),
    ("name: db", "name: &a db", "4: anchors"), ("name: db", "name: “db”", "4: there are typo"),
    ("name: db", "name: 'db", "4: the quote"), ("name: db", "name: [db", "6: the [ of line 4"),
    ("name: db", "name: {{ .Name }}", "4: a bracket"), ("name: db", "name: a: b", "4: a list or"),
  ])
  func mistakeIsNamedWithItsLine(_ good: String, _ bad: String, _ message: String) {
    let error = #expect(throws: RequestError.self) {
      try policies(firstExample.replacing(good, with: bad))
    }
    #expect(error?.description.hasPrefix("p.yaml:\(message)") == true, "\(error as Any)")
  }

  @Test func filesWithoutOneMeaningAreRefused() {
    let deep = ["[", "- ", "{a: "].map { String(repeating: $0, count: 10_000) }
    let nameless = "{metadata: {name: p}, spec: {podSelector: {matchNames: }}}"
    for text in deep + ["", "# nothing", "\0", nameless, "\(firstExample)\n---\n\(firstExample)"] {
      #expect(throws: RequestError.self) { try policies(text) }
    }
  }

  @Test func floodOfValuesIsNotKept() {
    let flood = "[" + String(repeating: ",", count: 200_001)
    let error = #expect(throws: RequestError.self) { try policies(flood) }
    #expect(error?.description.contains("too many values") == true)
  }

  @Test(arguments: fixedSeeds)
  func damagedFileIsRefusedOrCanBeWrittenAgain(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    let signs = Array("\n\t -:#,[]{}'\"\\|>%.é0a".utf8)
    for round in 0..<100 {
      var bytes = Array((round % 2 == 0 ? firstExample : Self.list).utf8)
      bytes[random.number(below: bytes.count)] = signs[random.number(below: signs.count)]
      if round % 3 == 0 { bytes.removeLast(random.number(below: bytes.count)) }
      guard let read = try? PolicyFile.read(bytes, name: "") else { continue }
      #expect(try policies(JSONForm.pretty(read)) == read, "\(random)")
    }
  }
}

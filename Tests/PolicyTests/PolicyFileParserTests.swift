// SPDX-License-Identifier: Apache-2.0

import APICore
import Policy
import TestSupport
import Testing

@Suite struct PolicyFileParserTests {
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
    let json = try JSONCoding.pretty(expected)
    for text in [
      "\u{FEFF}" + firstExample.replacing("\n", with: " \r\n\r\n"), json,
      firstExample.replacing(" ", with: "\u{A0}"), json.replacing("  ", with: "\t"),
      "  " + firstExample.replacing("\n", with: " # a: b\n  "), json.filter { !$0.isWhitespace },
    ] { #expect(try policies(text) == expected) }
    let wide = ("\u{FEFF}" + firstExample).utf16.flatMap { octets($0.byteSwapped) }
    #expect(try PolicyFileParser.read(wide, name: "") == expected)
  }

  @Test(arguments: [
    ("  ingress:", "  ingres:", "13:3: spec.ingres is not a known field"),
    ("- to:", "- from:", "29:5: spec.egress[0].from is not a known field"),
    ("apiV", "```yaml\napiV", "1:1: a Markdown fence"),
    ("kind: NetworkPolicy", "kind: Pod", "2:1: kind is 'Pod'"),
    ("role: db", "role: 1", "9:7: spec.podSelector.matchLabels.role is the number 1"),
    ("role: db", "role:db", "8:5: spec.podSelector.matchLabels is 'role:db'"),
    ("role: db", "role: @db", "9:7: spec.podSelector.matchLabels.role is '@db'"),
    ("role: db", "{role:db}", "9:8: 'role:db' is not a key"),
    ("role: db", "{a: b, role}", "9:14: 'role' is not a key"),
    ("role: db", "{a:[], a:[]}", "9:14: 'a' is repeated"),
    ("6379", "65536", "27:7: spec.ingress[0].ports[0].port is the number 65536"),
    ("6379", "80-90", "27:7: spec.ingress[0].ports[0].port is '80-90'"),
    ("6379", "9\n      endPort: 8", "28:7: spec.ingress[0].ports[0].endPort is the number 8"),
    ("TCP", "tcp", "26:7: spec.ingress[0].ports[0].protocol is 'tcp': give TCP"),
    ("172.17.1.0", "172.18.1.0", "18:11: spec.ingress[0].from[0].ipBlock.except[0] is"),
    ("- namespaceS", "  namespaceS", "15:7: spec.ingress[0].from[0] has an ipBlock and"),
    ("  egress:", "  ingress:", "28:3: 'ingress' is repeated"),
    ("  egress:", "\tegress:", "28:1: a tab is used"), ("  egress:", " egress:", "28:2: this line"),
    ("  egress:", " \tegress:", "28:1: a tab is used"),
    ("name: db", "name: *a", "4:9: no value before"), ("name: db", "name: &a [*a]", "4:13: no val"),
    ("name: db", "name: !x db", "4:9: the tag '!x'"), ("name: db", "<<: db", "4:3: << merges"),
    ("name: db", "name: “db”", "4:9: there are typo"), ("name: db", "name: 'db", "4:9: the quote"),
    ("name: db", "name: [db", "5:12: the [ of line 4"), ("name: db", "näme: \u{1B}", "4:9: there"),
    ("name: db", "name: {{ .Name }}", "4:10: a bracket"),
    ("name: db", "name: a: b", "4:10: a list or"),
  ])
  func mistakeIsNamedWithItsLineAndColumn(_ good: String, _ bad: String, _ message: String) {
    let error = #expect(throws: RequestValidationError.self) {
      try policies(firstExample.replacing(good, with: bad))
    }
    #expect(error?.description.hasPrefix("p.yaml:\(message)") == true, "\(error as Any)")
  }

  @Test func filesWithoutOneMeaningAreRefused() {
    let deep = ["[", "- ", "{a: "].map { String(repeating: $0, count: 10_000) }
    let nameless = "{metadata: {name: p}, spec: {podSelector: {matchNames: }}}"
    for text in deep + ["", "# nothing", "\0", nameless, "\(firstExample)\n---\n\(firstExample)"] {
      #expect(throws: RequestValidationError.self) { try policies(text) }
    }
  }

  @Test func floodOfValuesIsNotKept() {
    let flood = "[" + String(repeating: "1,", count: 200_001)
    let error = #expect(throws: RequestValidationError.self) { try policies(flood) }
    #expect(error?.description.contains("too many values") == true)
  }

  @Test func anchorsAliasesAndMergeKeysAreWrittenOut() throws {
    let short = """
      metadata: {name: p, labels: &web {app: web, tier: !!str 1}, annotations: &db {app: db, a: b}}
      spec:
        podSelector: {matchLabels: {<<: [*web, *db]}}
        ingress:
        - from: &peers [{podSelector: {matchLabels: {app: own, <<: *web}}}]
          ports: [{port: &port 80}]
        egress: [{to: *peers, ports: [{port: *port}]}]
      """
    let peers = "[{podSelector: {matchLabels: {app: own, tier: '1'}}}], ports: [{port: 80}]"
    let long = """
      metadata: {name: p}
      spec:
        podSelector: {matchLabels: {app: web, tier: '1', a: b}}
        ingress: [{from: \(peers)}]
        egress: [{to: \(peers)}]
      """
    #expect(try policies(short).map(\.spec) == policies(long).map(\.spec))
    #expect(throws: RequestValidationError.self) { try policies(short + "\n---\nmetadata: *web") }
  }

  @Test(arguments: [
    ("x", 9, 9, "too many values"), (String(repeating: "x", count: 5000), 3, 10, "too much text"),
    ("x", 40, 1, "nested too deeply"),
  ])
  func whatAliasesStandForIsBounded(_ leaf: String, _ levels: Int, _ width: Int, _ limit: String) {
    let lines = (1...levels).map {
      "a\($0): &\($0) [\(String(repeating: "*\($0 - 1),", count: width))]"
    }
    let error = #expect(throws: RequestValidationError.self) {
      try policies("a: &0 \(leaf)\n" + lines.joined(separator: "\n"))
    }
    #expect(error?.description.contains(limit) == true)
  }

  /// A quadratic parser would take hours.
  @Test func longTextIsRead() throws {
    let note = String(repeating: "x", count: 1_500_000)
    let text = "spec: {}\nmetadata:\n  name: p\n  annotations: {note: \"\(note)\"}"
    #expect(try policies(text).count == 1)
  }

  /// libyaml alone would reject or misread each of these.
  @Test(arguments: [
    "metadata: {name: a}\nspec: {podSelector:{}, ingress:[], egress:}\n...\n$B",
    #"{"metadata": {"name": "a", "annotations": {"x": "\ud83d\ude00"}}, $S}$B"#,
    "%FOO\n{metadata: {name: a}, $S} # jq\n\n$B\n",
    "metadata:\n\t\n\t# a\n  name:\ta\n  annotations:\n    x: @team `a`\u{7F}\n$S\n---\n$B",
    "metadata: {\n\tname: a\n\t}\n# \u{2028}kind: Pod\u{85}kind: Pod\n$S\n--- $B",
  ])
  func whatPeopleAndProgramsWriteBesideTheStandardIsRead(_ form: String) throws {
    func read(_ form: String) throws -> [NetworkPolicy] {
      try policies(
        form.replacing("$B", with: "{metadata: {name: b}, $S}")
          .replacing("$S", with: "spec: {podSelector: {}, ingress: []}"))
    }
    #expect(try read(form) == read("metadata: {name: a}\n$S\n---\n$B"))
  }

  @Test(arguments: testSeeds())
  func damagedFileIsRefusedOrCanBeWrittenAgain(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    let signs = Array("\n\t -:#,[]{}'\"\\|>%.é0a&*!?".utf8)
    for round in 0..<100 {
      var bytes = Array((round % 2 == 0 ? firstExample : Self.list).utf8)
      bytes[random.number(below: bytes.count)] = signs[random.number(below: signs.count)]
      if round % 3 == 0 { bytes.removeLast(random.number(below: bytes.count)) }
      guard let read = try? PolicyFileParser.read(bytes, name: "") else { continue }
      #expect(try policies(JSONCoding.pretty(read)) == read, "\(random)")
    }
  }
}

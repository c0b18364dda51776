// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import Config
@testable import TOML

@Suite struct DeclarationTests {
  private func parse(_ text: String) throws -> Configuration {
    try Configuration.parse(text: text, file: "x.toml")
  }

  @Test func hostsSelectTheDeclarations() throws {
    let config: Configuration = try parse(fileWithDeclarations)
    #expect(config.declarations(on: "core").isEmpty)
    #expect(
      config.declarations(on: "Edge-1").map(\.subject.description) == [
        "network back", "service web", "export door", "import nas", "name ledger at 192.0.2.7",
        "expose net:10.41.0.0/24", "expose back",
      ])
  }

  @Test(arguments: [
    ("a*", "*b", true), ("a*", "b*", false), ("a*a", "a", false), ("*b*d", "abcd", true),
    ("a", "b", false),
  ])
  func patternsOverlapIfANameMatchesBoth(_ one: String, _ other: String, _ expected: Bool) {
    #expect(HostPattern(one).overlaps(HostPattern(other)) == expected)
    #expect(HostPattern(other).overlaps(HostPattern(one)) == expected)
  }

  @Test(
    arguments: zip(
      declaredSections, ["10.40.0.", "web@3", "2211", "5353", "192.0.2.7", "10.41.0."]))
  func aReloadTakesAChangeAndIgnoresMovedLines(_ section: String, _ value: String) throws {
    var running: Configuration = try parse(fileWithDeclarations)
    #expect(running.adopt(try parse("\n" + fileWithDeclarations)).taken.isEmpty)
    #expect(running.declarations.first?.place == "x.toml:3")
    let other: String = value.hasSuffix(".") ? "10.42.0." : value.dropLast() + "9"
    let file: Configuration = try parse(fileWithDeclarations.replacing(value, with: other))
    #expect(Set(running.declarationChanges(to: file, hostName: "edge-1").map(\.kind)) == [section])
    #expect(running.declarationChanges(to: file, hostName: "core").isEmpty)
    #expect(running.adopt(file).taken == [section] && running == file)
  }

  @Test(arguments: [
    ("service = [{name='a', port=1},\n{name='a', port=2}]", "a is already declared, in line 1"),
    ("service = [{name='a', port=1}]\nexport = [{name='a', target='b:1'}]", "shares its name"),
    ("export = [{name='a', target='b:1-9'},\n{name='b', target='b:5'}]", "shares port 5"),
    ("network = [{name='a', subnet='10.40.0.0/16'},\n{name='b', subnet='10.40.1.0/24'}]", "line 1"),
    ("expose = [{address='10.32.0.9/12', hosts='a'},\n{address='10.32.0.9/12', hosts='b'}]", "is "),
    ("\nservice = [{name='a', port=1, publish='8:2'}]", "service.publish: 8:2/tcp does not map"),
    ("\nname = [{name='a.example', address='192.0.2.7'}]", "is not within weave.local."),
    ("\nimport = [{name='a', target='nas', udp=true}]", "import.udp: a whole device has all ports"),
  ])
  func aConflictIsFoundWithoutAHost(_ text: String, _ expected: String) {
    let found: [String] = mistakes(in: text + "\n[mesh]")
    #expect(found.count == 1 && found[0].hasPrefix("x.toml:2: ") && found[0].contains(expected))
  }

  @Test func differentHostsMayUseOneNameAndPort() {
    let text =
      "export = [{name='a', target='b:1', hosts='x*'}, {name='a', target='c:1', hosts='y'}]"
    #expect(mistakes(in: text + "\n[mesh]").isEmpty)
    #expect(mistakes(in: text).first?.contains("needs a mesh") == true)
  }

  @Test func aQualifiedHostHasTheSectionsOfItsShortNameUnlessTheyConflict() throws {
    let config: Configuration = try parse(
      """
      export = [
        {name='a', target='x:1', hosts='office'}, {name='a', target='y:2', hosts='*.example.com'},
        {name='b', target='x:3', hosts='office'}, {name='c', target='y:3', hosts='*.example.com'},
        {name='d', target='x:4', hosts='*ice'}, {name='e', target='x:5', hosts='example'},
      ]
      [mesh]
      """)
    func names(on host: String) -> [String] { config.declarations(on: host).map(\.subject.name) }
    #expect(names(on: "Office.example.org") == ["a", "b", "d"])
    #expect(names(on: "office.example.com") == ["a", "c", "d"])
    #expect(names(on: "other.example.com") == ["a", "c"])
    let unmatched: [String] = config.sections(matchingNoneOf: ["Office.example.com"])
    #expect(unmatched.count == 1 && unmatched[0].hasPrefix("x.toml:4: the export e applies on no"))
    #expect(config.sections(matchingNoneOf: ["example"]).count == 5)
  }

  @Test func theIndexFindsTheOverlapsThatComparingAllPatternsFinds() {
    var random = SeededGenerator(seed: testSeed())
    let lists: [[HostPattern]] = (0..<120).map { _ in
      let length: Int = .random(in: 1...5, using: &random)
      return [
        HostPattern(String((0..<length).compactMap { _ in "aab*".randomElement(using: &random) }))
      ]
    }
    let index = HostPatternIndex(lists)
    for one in lists.indices {
      for other in lists.indices {
        let found: Int? = index.overlap(with: one) { $0 == other }
        #expect(
          (found != nil) == lists[one][0].overlaps(lists[other][0]), "\(lists[one]) \(lists[other])"
        )
      }
    }
  }

  @Test(arguments: ["edge-N", "edge-N-*", "*.site-N", "edge-*-N"])
  func aHostsSectionIsComparedWithFewOthers(form: String) {
    let index = HostPatternIndex(
      (0..<2000).map { [HostPattern(form.replacing("N", with: "\($0)"))] })
    var count: Int = 0
    for position in 0..<2000 {
      let found: Int? = index.overlap(with: position) {
        count += 1
        return $0 != position
      }
      #expect(found == nil)
    }
    #expect(count <= 2 * 2000)
  }

  @Test(arguments: [
    ("service = [{name='a', port=1, hosts='x'}, {name='a', port=1, hosts='y'}]", 0),
    ("service = [{name='a', port=1, hosts='x'}, {name='a', port=2, hosts='y'}]", 1),
    ("service = [{name='a', port=1, hosts='x'}, {name='a', port=1, hosts='*x'}]", 1),
    ("service = [{name='a', port=1, publish='1:1'}]\nexport = [{name='b', target='c:1'}]", 1),
    (
      "export = [{name='a', target='c:1-9', hosts='x'}, {name='b', target='c:2', hosts='y'}, "
        + "{name='c', target='c:3', hosts='y'}, {name='d', target='c:9', hosts='x*'}]", 1
    ),
  ])
  func sectionsConflictByTheirHostsOrOnAllHosts(_ text: String, _ count: Int) {
    #expect(mistakes(in: text + "\n[mesh]").count == count)
  }

  @Test func everyBadPolicyIsReportedAtItsLine() {
    let policy =
      "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: db}, "
      + "spec: {podSelector: {}}}\n"
    let wrong: String = policy.replacing("podSelector", with: "podSelecter")
    var files = ConfigurationFiles(named: "a.yaml")
    files.add("a.yaml", text: [policy, wrong, wrong].joined(separator: "---\n"), as: .yaml)
    files.add("b.yaml", text: "\n" + policy, as: .yaml)
    files.add("c.yaml", text: "", as: .yaml)
    let places: [String] = Configuration.issues(in: files, isFragment: true).map {
      "\($0.file):\($0.line ?? 0)"
    }
    #expect(places == ["a.yaml:3", "a.yaml:5", "b.yaml:2", "c.yaml:1"])
  }

  @Test func policyFilesShareOneLimit() {
    let text: String =
      "a: &a \(String(repeating: "x", count: 4096))\n"
      + "b: [\(String(repeating: "*a, ", count: 1000))]"
    var files = ConfigurationFiles(named: "a.yaml")
    for number in 0..<50 { files.add("\(number).yaml", text: text, as: .yaml) }
    let found: [ConfigurationIssue] = Configuration.issues(in: files, isFragment: true)
    #expect(found.count == 4 && found.last?.message.contains("too large together") == true)
  }

  @Test func tooManyDeclarationsAreRefusedUnread() {
    let found: [String] = mistakes(in: String(repeating: "[[name]]\n", count: 2049))
    #expect(found.count == 1 && found[0].hasPrefix("x.toml:2049: there are too many declarations"))
  }
}

let declaredSections: [String] = ["network", "service", "export", "import", "name", "expose"]

/// A valid configuration with all keys of declarations but `service.network`.
let fileWithDeclarations: String = """
  [mesh]
  [[network]]
  name = "back"
  subnet = "10.40.0.0/24"
  hosts = "edge-*"
  [[service]]
  name = "web"
  port = [80, "53/udp"]
  replica = "web@3"
  address = "10.32.9.1/12"
  balance = "maglev"
  nearby = true
  publish = "8000:80"
  mode = "host"
  check = "http/healthz"
  interval = 5
  failures = 3
  reset = "failing"
  hosts = "edge-*"
  [[export]]
  name = "door"
  target = "web:53"
  port = 2211
  udp = true
  hosts = "edge-*"
  [[import]]
  name = "nas"
  target = "nas.example:53"
  network = "back"
  port = 5353
  udp = true
  hosts = "edge-*"
  [[name]]
  name = "ledger"
  address = "192.0.2.7"
  hosts = "edge-*"
  [[expose]]
  name = "gateway"
  address = "net:10.41.0.0/24"
  network = "back"
  without_masquerade = true
  hosts = ["edge-*", "hub"]

  """

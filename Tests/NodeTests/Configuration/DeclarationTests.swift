// SPDX-License-Identifier: Apache-2.0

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

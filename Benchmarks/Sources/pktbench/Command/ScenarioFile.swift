// SPDX-License-Identifier: Apache-2.0

import TOML

/// A scenario and its plan, from a TOML file.
struct ScenarioFile {
  let scenario: any Scenario.Type
  let plan: ScenarioPlan

  /// The keys of a file, which are the options' names.
  static let keys = [
    "scenario", "size", "entries", "batch", "peers", "wire-mtu", "encrypted", "against", "pairs",
    "seconds", "offloads", "hosts", "path", "streams", "both-ways", "tunnel-segmentation", "wire",
    "round-trip", "isolation", "datapath", "ipv6", "ports", "underlay", "flows", "policy", "silent",
    "client", "weftd", "hold", "ring", "workers", "pairs-max",
  ]

  /// Reads and validates a file. Throws all errors together, in line order.
  static func load(path: String) throws(ConfigurationErrors) -> ScenarioFile {
    try read(try TOMLFile.members(path: path), file: path, Scenarios.all)
  }

  /// Parses and validates TOML text. `file` is used only in error messages.
  static func parse(
    text: String, file: String, scenarios: [any Scenario.Type] = Scenarios.all
  ) throws(ConfigurationErrors) -> ScenarioFile {
    try read(try TOMLFile.members(of: text, file: file), file: file, scenarios)
  }

  private static func read(
    _ members: [String: TOMLNode], file: String, _ scenarios: [any Scenario.Type]
  ) throws(ConfigurationErrors) -> ScenarioFile {
    var reader = ScenarioFileReader(file: file, members: members)
    let scenario = reader.scenario(among: scenarios)
    let requested = reader.requested()
    reader.reportUnknownKeys()
    var plan: ScenarioPlan?
    if let scenario {
      do throws(OptionProblems) {
        plan = try scenario.description.plan(for: requested)
      } catch {
        for problem in error.problems { reader.add(problem) }
      }
    }
    if let errors = reader.issues.errors() { throw errors }
    guard let scenario, let plan else {
      preconditionFailure("a file without a scenario or a plan has an issue")
    }
    return ScenarioFile(scenario: scenario, plan: plan)
  }
}

/// Converts TOML keys to a `ScenarioRequest`, collecting all errors.
private struct ScenarioFileReader {
  var issues: ConfigurationIssueCollector
  let members: [String: TOMLNode]

  init(file: String, members: [String: TOMLNode]) {
    issues = ConfigurationIssueCollector(file: file)
    self.members = members
  }

  mutating func scenario(among scenarios: [any Scenario.Type]) -> (any Scenario.Type)? {
    let names = scenarios.map { $0.description.name }
    let accepted = listed(names.map(SafeQuoting.text), "or")
    guard let node = members["scenario"] else {
      issues.add(line: nil, key: "scenario", "is missing", accepted: accepted)
      return nil
    }
    guard case .text(let name) = node.content else {
      issues.add(
        line: node.line, key: "scenario", "\(node.kind), not a quoted string", accepted: accepted)
      return nil
    }
    if let scenario = scenarios.first(where: { $0.description.name == name }) { return scenario }
    let learnEvent = nearestWord(to: name, among: names).map { "; did you mean \($0)?" } ?? ""
    issues.add(
      line: node.line, key: "scenario", "\(SafeQuoting.text(name)) is not a scenario\(learnEvent)",
      accepted: accepted)
    return nil
  }

  mutating func requested() -> ScenarioRequest {
    var requested = ScenarioRequest()
    requested.sizes = list("size", of: "whole numbers") { $0.wholeNumber }
    requested.entries = list("entries", of: "whole numbers") { $0.wholeNumber }
    requested.batches = list("batch", of: "whole numbers") { $0.wholeNumber }
    requested.peers = list("peers", of: "whole numbers") { $0.wholeNumber }
    requested.workers = list("workers", of: "whole numbers") { $0.wholeNumber }
    requested.wireMTU = value("wire-mtu", "a whole number") { $0.wholeNumber }
    requested.isEncrypted = value("encrypted", "true or false") { $0.flag }
    requested.against = list("against", of: "names in quotes") { $0.name }
    requested.pairs = value("pairs", "a whole number") { $0.wholeNumber }
    requested.pairsMax = value("pairs-max", "a whole number") { $0.wholeNumber }
    requested.seconds = value("seconds", "a number") { $0.number }
    requested.streams = StreamOptions(
      hasOffloads: value("offloads", #""on" or "off""#) { $0.isOn },
      hostCount: value("hosts", "a whole number") { $0.wholeNumber },
      paths: list("path", of: #""overlay", "local", "outward", "inward" or "host""#) {
        StreamPath(rawValue: $0.name ?? "")
      },
      counts: list("streams", of: "whole numbers") { $0.wholeNumber },
      isBothWays: value("both-ways", "true or false") { $0.flag },
      hasTunnelSegmentation: value("tunnel-segmentation", #""on" or "off""#) { $0.isOn },
      isWire: value("wire", "true or false") { $0.flag },
      isRoundTrip: value("round-trip", "true or false") { $0.flag },
      isIsolated: value("isolation", "true or false") { $0.flag },
      datapaths: list("datapath", of: #""automatic", "engine" or "xdp-underlay""#) {
        StreamDatapath(rawValue: $0.name ?? "")
      },
      ipv6: value("ipv6", #""inside", "outside" or "both""#) {
        StreamIPv6Layers(rawValue: $0.name ?? "")
      }
    )
    requested.sharedMemory = SharedMemoryOptions(
      ports: value("ports", #""veth", "memif" or "dpdk""#) {
        PortKindOption(rawValue: $0.name ?? "")
      },
      underlay: value("underlay", #""memif" or "dpdk""#) {
        SharedMemoryPortKind(rawValue: $0.name ?? "")
      },
      flows: list("flows", of: "whole numbers") { $0.wholeNumber },
      hasPolicy: value("policy", "true or false") { $0.flag },
      silentCount: value("silent", "a whole number") { $0.wholeNumber },
      client: value("client", #""dpdk" or "own""#) { LoadGeneratorDriver(rawValue: $0.name ?? "") },
      program: value("weftd", "a path in quotes") { $0.name },
      holdSeconds: value("hold", "a number") { $0.number },
      ring: value("ring", "a whole number") { $0.wholeNumber })
    return requested
  }

  mutating func reportUnknownKeys() {
    for (key, node) in members.sorted(by: { $0.key < $1.key })
    where !ScenarioFile.keys.contains(key) {
      let nearest = nearestWord(to: key, among: ScenarioFile.keys)
      let learnEvent = nearest.map { "; did you mean \($0)?" } ?? ""
      issues.add(
        line: node.line, key: SafeQuoting.key(key), "is not a known key\(learnEvent)",
        accepted: listed(ScenarioFile.keys, "and"))
    }
  }

  mutating func add(_ problem: OptionProblem) {
    issues.add(
      line: members[problem.option]?.line, key: problem.option, problem.message,
      accepted: problem.accepted)
  }

  private mutating func value<Value>(
    _ key: String, _ kind: String, _ read: (TOMLNode) -> Value?
  ) -> Value? {
    guard let node = members[key] else { return nil }
    if let value = read(node) { return value }
    issues.add(line: node.line, key: key, "\(node.kind)", accepted: kind)
    return nil
  }

  private mutating func list<Value>(
    _ key: String, of kind: String, _ read: (TOMLNode) -> Value?
  ) -> [Value]? {
    guard let node = members[key] else { return nil }
    guard case .array(let elements) = node.content else {
      issues.add(line: node.line, key: key, "\(node.kind)", accepted: "a list of \(kind)")
      return nil
    }
    var values: [Value] = []
    for element in elements {
      if let value = read(element) {
        values.append(value)
      } else {
        issues.add(line: element.line, key: key, "\(element.kind)", accepted: "a list of \(kind)")
      }
    }
    // Discard a partly invalid list to avoid follow-on errors.
    return values.count == elements.count ? values : nil
  }
}

extension TOMLNode {
  fileprivate var wholeNumber: Int? {
    if case .integer(let number) = content { number } else { nil }
  }

  fileprivate var number: Double? {
    switch content {
    case .integer(let number): Double(number)
    case .decimal(let number): number
    default: nil
    }
  }

  fileprivate var flag: Bool? {
    if case .boolean(let flag) = content { flag } else { nil }
  }

  fileprivate var isOn: Bool? { name.flatMap { OnOrOff(rawValue: $0)?.isOn } }

  fileprivate var name: String? {
    if case .text(let text) = content { text } else { nil }
  }
}

// SPDX-License-Identifier: Apache-2.0

import TOML

/// Turns files into a `Configuration` and collects every error.
///
/// An invalid value reads as its default, so that the rest of the file can still be checked. The
/// result may be used only if there are no errors.
struct ConfigurationReader {
  var issues: ConfigurationIssueCollector
  let files: [ConfigurationFile]
  /// Whether files are missing, so that what they might declare must not be asked for.
  let isFragment: Bool
  var rootTable: [String: TOMLNode]

  init(_ files: ConfigurationFiles, isFragment: Bool) {
    var issues = ConfigurationIssueCollector(sources: files.sources)
    let (root, isComplete) = files.merged(into: &issues)
    self.issues = issues
    self.isFragment = isFragment || !isComplete
    self.files = files.files
    rootTable = root
  }

  mutating func read() -> Configuration {
    var result = Configuration()
    result.sources = issues.sources
    result.files = files
    reportUnknownKeys(of: section(""), in: "")
    for (header, settings) in ConfigurationSchema.sections where header.kind != .repeated {
      result[section: header.name] = parse(settings, of: header, in: section(header.name))
    }
    result.underlay.resolveMode(into: &issues)
    result.resolveDatapath()
    result.mesh.ifPresent?.check(beside: result.underlay, into: &issues)
    result.ipam.check(into: &issues)
    let schema: ConfigurationSchema = .shared
    result.addVTEPs(repeated(schema.vtep).map(\.section), into: &issues)
    result.addFaults(repeated(schema.fault).map(\.section), into: &issues)
    result.addPorts(repeated(schema.port).filter(\.isValid).map(\.section), into: &issues)
    result.declarations = readDeclarations(for: result)
    return result
  }

  mutating func repeated<Schema>(
    _ schema: Schema
  ) -> [(section: ConfigurationSection<Schema>, isValid: Bool)] {
    let settings: [any AnySetting] = schema.settings
    return sections(schema.header.name).map { section in
      let count: Int = issues.found.count
      let storage: SectionStorage = parse(settings, of: schema.header, in: section)
      return (ConfigurationSection(schema: schema, storage: storage), issues.found.count == count)
    }
  }

  private mutating func parse(
    _ settings: [any AnySetting], of header: SectionHeader, in section: SectionStorage
  ) -> SectionStorage {
    var result: SectionStorage = section
    for setting in settings {
      let node: TOMLNode? = section.nodes[setting.name]
      guard node != nil || setting.defaultText == nil else { continue }
      let reading: SettingParseResult<any Sendable> =
        node.map(setting.parse) ?? .bad("is missing")
      result.values[setting.name] = reading.value
      for complaint in reading.diagnostics {
        issues.add(
          line: complaint.line ?? node?.line ?? section.line, key: header.path(of: setting.name),
          complaint.message, accepted: setting.accepted)
      }
    }
    return result
  }

  /// Reads a `[name]` section; empty if it is absent.
  private mutating func section(_ name: String) -> SectionStorage {
    if name.isEmpty { return SectionStorage(nodes: rootTable) }
    guard let node = rootTable[name] else { return SectionStorage() }
    switch node.content {
    case .table(let members):
      let section = SectionStorage(isPresent: true, line: node.line, nodes: members)
      reportUnknownKeys(of: section, in: name)
      return section
    case .array(let elements) where elements.contains(where: \.isTable):
      issues.add(
        line: node.line, key: name, "may appear only once", accepted: "one [\(name)] section")
    default:
      issues.add(
        line: node.line, key: name, "\(node.kind), not a section",
        accepted: "a [\(name)] section")
    }
    return SectionStorage(isPresent: true, line: node.line)
  }

  /// Reads all `[[name]]` sections.
  private mutating func sections(_ name: String) -> [SectionStorage] {
    guard let node = rootTable[name] else { return [] }
    let accepted = "[[\(name)]] sections"
    switch node.content {
    case .array(let elements):
      return elements.compactMap { element in
        guard case .table(let members) = element.content else {
          issues.add(
            line: element.line, key: name, "\(element.kind), not a section", accepted: accepted)
          return nil
        }
        let section = SectionStorage(isPresent: true, line: element.line, nodes: members)
        reportUnknownKeys(of: section, in: name)
        return section
      }
    case .table:
      issues.add(
        line: node.line, key: name, "needs two brackets on each side", accepted: accepted)
    default:
      issues.add(
        line: node.line, key: name, "\(node.kind), not a section", accepted: accepted)
    }
    return []
  }

  private mutating func reportUnknownKeys(of section: SectionStorage, in name: String) {
    let tables = SectionDocumentation.all
    var known = tables.first { $0.name == name }?.keys.map(\.name) ?? []
    if name.isEmpty { known += tables.map(\.name).filter { !$0.isEmpty } }
    // Sort so that the error order is deterministic.
    for (key, node) in section.nodes.sorted(by: { $0.key < $1.key })
    where !known.contains(key) {
      let hint = suggestion(for: key, among: known).map { "; did you mean \($0)?" } ?? ""
      let prefix = name.isEmpty ? "" : "\(name)."
      issues.add(
        line: node.line, key: prefix + SafeQuoting.key(key), "is not a known key\(hint)",
        accepted: listed(known, "and"))
    }
  }

  /// Returns the most similar known key, preferring keys of the same section.
  private func suggestion(for key: String, among known: [String]) -> String? {
    if let nearest = nearestWord(to: key, among: known) { return nearest }
    let everywhere = SectionDocumentation.all.flatMap(\.keys)
    guard let name = nearestWord(to: key, among: everywhere.map(\.name)) else { return nil }
    let dottedName: String? = everywhere.first { $0.name == name }?.dottedName
    return dottedName == name ? "\(name), above the first [section]" : dottedName
  }
}

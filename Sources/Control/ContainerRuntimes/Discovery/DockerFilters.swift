// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials

/// The parameter `filters`. All keys must match, each with one of its values or all of its labels.
struct DockerFilters: Equatable, Sendable {
  /// In bytes.
  private static let lengthMax: Int = 16 << 10

  private var values: [String: [String]] = [:]

  /// Docker accepts both `{"KEY": ["VALUE"]}` and `{"KEY": {"VALUE": true}}`.
  init(_ parameters: FormParameters) throws(DockerRefusal) {
    guard let text = parameters.values(of: "filters").first, !text.isEmpty, text != "null" else {
      return
    }
    let json = Data(text.utf8)
    guard json.count <= Self.lengthMax else {
      throw DockerRefusal(400, "the filters are too long; give at most \(Self.lengthMax) bytes")
    }
    if let lists = try? JSONCoding.decode([String: [String]].self, from: json) {
      values = lists.mapValues { Set($0).sorted() }
    } else if let sets = try? JSONCoding.decode([String: [String: Bool]].self, from: json) {
      values = sets.mapValues { $0.keys.sorted() }
    } else {
      throw DockerRefusal(400, #"invalid filters; give JSON like {"label": ["KEY=VALUE"]}"#)
    }
  }

  subscript(key: String) -> [String] { values[key] ?? [] }

  func check(keys: [String]) throws(DockerRefusal) {
    guard values.keys.allSatisfy(keys.contains) else {
      throw DockerRefusal(400, "invalid filter; give \(keys.joined(separator: ", "))")
    }
  }

  func check(_ key: String, among accepted: [String]) throws(DockerRefusal) {
    guard self[key].allSatisfy(accepted.contains) else {
      throw DockerRefusal(400, "invalid filter \(key); give \(accepted.joined(separator: ", "))")
    }
  }

  /// Returns nil if the key is absent.
  func flag(_ key: String) throws(DockerRefusal) -> Bool? {
    try check(key, among: ["true", "false", "1", "0"])
    let given = Set<Bool>(self[key].map { $0 == "true" || $0 == "1" })
    guard given.count < 2 else { throw DockerRefusal(400, "invalid filter \(key); give one value") }
    return given.first
  }

  func accepts(_ key: String, where isMatch: (String) -> Bool) -> Bool {
    values[key].map { $0.isEmpty || $0.contains(where: isMatch) } ?? true
  }

  func accepts(_ key: String, _ value: String) -> Bool { accepts(key) { $0 == value } }

  func accepts(labels: [String: String]) -> Bool {
    self["label"].allSatisfy { term in
      guard let sign = term.firstIndex(of: "=") else { return labels[term] != nil }
      return labels[String(term[..<sign])] == String(term[sign...].dropFirst())
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// Updates the benchmark tables in a Markdown file.
///
/// The lines between `<!-- pktbench: PATTERN -->` and `<!-- /pktbench -->` are replaced by a table
/// of the results whose `subject` starts with that regular expression. The pattern `machine`
/// inserts the machine description. Results that match a group `(?<worst>…)` come first, and only
/// the one with the lowest ratio against each competitor is shown.
struct MarkdownTableUpdater {
  private static let closing: Substring = "<!-- /pktbench -->"

  let path: String

  /// Rewrites the file.
  func write(_ report: BenchmarkReport) throws(ScenarioError) {
    guard let data = FileManager.default.contents(atPath: path),
      let text = String(validating: data, as: UTF8.self)
    else { throw ScenarioError(.file, "--markdown: \(path) is missing, or no text in UTF-8") }
    let filled: String = try self.filled(text, from: report)
    do { try Data(filled.utf8).write(to: URL(filePath: path)) } catch {
      throw ScenarioError(.cannotWrite, "--markdown: \(path) cannot be written: \(error)")
    }
  }

  /// The page's text with new tables.
  func filled(_ text: String, from report: BenchmarkReport) throws(ScenarioError) -> String {
    var rest: ArraySlice<Substring> = text.split(separator: "\n", omittingEmptySubsequences: false)[
      ...]
    var (lines, isChanged): ([String], Bool) = ([], false)
    while let line = rest.popFirst() {
      lines.append(String(line))
      guard let pattern = line.wholeMatch(of: /<!-- pktbench: (.+) -->/)?.1 else { continue }
      let place: String = "--markdown: \(path):\(rest.startIndex)"
      guard let end = rest.firstIndex(where: { $0.hasPrefix("<!--") && $0.contains("pktbench") }),
        rest[end] == Self.closing
      else { throw ScenarioError(.file, "\(place): the line \(Self.closing) has to follow") }
      guard let expression = try? Regex(String(pattern)) else {
        throw ScenarioError(.file, "\(place): \(pattern) is no regular expression")
      }
      let chosen: [BenchmarkResult] = Self.rows(of: report, matching: expression)
      lines += [""] + (pattern == "machine" ? Self.machine(report) : Self.table(chosen)) + [""]
      (rest, isChanged) = (rest[end...], true)
    }
    guard isChanged else {
      throw ScenarioError(.file, "--markdown: \(path) has no line <!-- pktbench: PATTERN -->")
    }
    return lines.joined(separator: "\n")
  }

  private static func rows(
    of report: BenchmarkReport, matching expression: Regex<AnyRegexOutput>
  ) -> [BenchmarkResult] {
    var (candidates, others): ([BenchmarkResult], [BenchmarkResult]) = ([], [])
    for one in report.plotted {
      guard let match = one.subject.prefixMatch(of: expression) else { continue }
      if match.output["worst"]?.range == nil { others.append(one) } else { candidates.append(one) }
    }
    let worst: [BenchmarkResult] = candidates.grouped(by: \.competitor).compactMap { group in
      group.min { ($0.shownRatio?.value ?? 1) < ($1.shownRatio?.value ?? 1) }
    }
    return worst + others
  }

  private static func machine(_ report: BenchmarkReport) -> [String] {
    (report.machine.lines + report.versions).map { "    " + $0.filter { !$0.isNewline } }
  }

  private static func table(_ measures: [BenchmarkResult]) -> [String] {
    guard !measures.isEmpty else { return ["This run has not measured it."] }
    let isCompared: Bool = measures.contains { $0.ratio != nil || $0.theirs != nil }
    let titles: [String] =
      ["what", "Weft"] + (isCompared ? ["against", "competitor", "ratio"] : [])
    let rows: [[String]] = measures.map { one in
      let ratio: String? = one.shownRatio.map {
        one.isInconclusive
          ? "\(Estimate.text($0.value)) (\($0.intervalText)), inconclusive"
          : "**\(Estimate.text($0.value))** (\($0.intervalText))"
      }
      return [
        plain(one.title), plain(one.shown(one.ours)) + (one.isNoisy ? " ~" : ""),
        plain(one.competitor), one.theirs.map { plain(one.shown($0)) } ?? "", ratio ?? "",
      ]
    }
    return ([titles, titles.map { _ in "---" }] + rows).map {
      "| " + $0.prefix(titles.count).joined(separator: " | ") + " |"
    }
  }

  /// Escapes Markdown syntax in names from result files.
  private static func plain(_ text: String) -> String {
    text.filter { !$0.isNewline }.replacing(/[\\|<\[*`]/) { "\\" + $0.0 }
  }
}

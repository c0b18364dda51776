// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@testable import Workloads
@testable import pktbench

@Suite("Results")
struct ResultTests {
  private static let machine = MachineReport(
    cpu: "Example CPU", cores: 2, kernel: "6.1.0", memory: 8 << 30, hypervisor: true,
    loadAverage: .init(before: 0.5, after: 1.5), steal: 0.01, seconds: 12, weft: "1.2.3")

  private static var measure: BenchmarkResult {
    var measure = BenchmarkResult(name: "encap", size: 64, ours: 3e6, unit: "frames/s", lost: 0)
    measure.against = "kernel-vxlan"
    measure.theirs = 1.5e6
    measure.perCPUSecond = .init(ours: 1.6e6, theirs: 0.8e6)
    measure.idleBreaths = 0.125
    measure.ratio = .init(median: 2, min: 1.75, max: 2.25, pairs: 5)
    return measure
  }

  private static let report = BenchmarkReport(machine: machine, measures: [measure])

  private func object(_ text: String) throws -> [String: Any] {
    try #require(try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any])
  }

  @Test("the JSON has exactly the keys that readers rely on")
  func theJSONHasExactlyItsKeys() throws {
    let root = try object(try Self.report.json())
    #expect(root.keys.sorted() == ["machine", "measures", "schema"])
    #expect(root["schema"] as? Int == 1)
    let machine = try #require(root["machine"] as? [String: Any])
    #expect(
      machine.keys.sorted() == [
        "cores", "cpu", "hypervisor", "kernel", "load_average", "memory", "seconds", "steal",
        "weft",
      ])
    let measure = try #require((root["measures"] as? [[String: Any]])?.first)
    #expect(
      measure.keys.sorted() == [
        "against", "idle_breaths", "lost", "name", "ours", "per_cpu_second", "ratio", "size",
        "theirs", "unit",
      ])
    let ratio = try #require(measure["ratio"] as? [String: Any])
    #expect(ratio.keys.sorted() == ["max", "median", "min", "pairs"])
    let sides = try #require(measure["per_cpu_second"] as? [String: Double])
    #expect(sides == ["ours": 1.6e6, "theirs": 0.8e6])
  }

  @Test("what does not apply is absent, not null")
  func whatDoesNotApplyIsAbsent() throws {
    var measure = BenchmarkResult(name: "pipeline", size: 64, ours: 30, unit: "ns/frame", lost: 0)
    measure.entries = 16
    measure.range = .init(min: 29, max: 31, rounds: 5)
    let text = try BenchmarkReport(machine: Self.machine, measures: [measure]).json()
    #expect(!text.contains("null"))
    let measures = try object(text)["measures"] as? [[String: Any]]
    #expect(
      measures?.first?.keys.sorted() == [
        "entries", "lost", "name", "ours", "range", "size", "unit",
      ])
  }

  @Test("a report survives its way through JSON")
  func aReportSurvives() throws {
    let text = try Self.report.json()
    #expect(try JSONDecoder().decode(BenchmarkReport.self, from: Data(text.utf8)) == Self.report)
  }

  @Test("the table names machine, measure and spread, and warns of a slow generator")
  func theTableSaysEverything() {
    let text = Self.report.text()
    for part in [
      "Example CPU, 2 cores, virtual, 8.0 GiB, Linux 6.1.0, Weft 1.2.3", "steal 1.0 %",
      "3.000 M", "2.00 (1.75 to 2.25)", "kernel-vxlan", "12.5 %", "the ratio is a lower bound",
    ] {
      #expect(text.contains(part), "\(part)\n\(text)")
    }
    #expect(!text.contains("ENTRIES"), "a column without anything is left out")
  }

  @Test("a result file is replaced as a whole, and a wrong place is refused before the run")
  func aResultFileIsReplaced() throws {
    let directory = FileManager.default.temporaryDirectory
      .appending(path: "pktbench-\(UUID().uuidString)")
    try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(at: directory) }
    let path = directory.appending(path: "results.json").path
    let destination = ReportOutput(json: path, html: nil)
    for _ in 0..<2 {
      try destination.check()
      try destination.write(Self.report)
    }
    #expect(try String(contentsOfFile: path, encoding: .utf8) == Self.report.json())
    #expect(try FileManager.default.contentsOfDirectory(atPath: directory.path) == ["results.json"])
    for wrong in [directory.path, directory.appending(path: "missing/results.json").path] {
      #expect {
        try ReportOutput(json: nil, html: wrong).check()
      } throws: { ($0 as? ScenarioError)?.status == .cannotWrite }
    }
    #expect(try BenchmarkReport(file: path) == Self.report)
    for wrong in [directory.path, "/dev/zero", "/proc/version"] {
      #expect { try BenchmarkReport(file: wrong) } throws: {
        ($0 as? ScenarioError)?.status == .file
      }
    }
  }

  @Test func thePageSaysWhoIsFasterAndKeepsNamesAsText() {
    let name = #"<script>"&'"#
    var report = Self.report
    report.measures = [64, 512, 1400].map { size in
      var one = Self.measure
      (one.size, one.name, one.against, one.unit) = (size, name, name, name)
      return one
    }
    (report.machine.cpu, report.absent, report.failures) = (name, [name], [name])
    let page = ReportPage(report).html
    #expect(page.contains("<h1>Weft is faster in 1 of 1 comparison</h1>"))
    #expect(page.contains("<polyline") && page.contains("&#60;script&#62;&#34;&#38;&#39;"))
    #expect(!page.contains("<script"))
    report.measures[0].lost = 1
    #expect(ReportPage(report).html.contains("<h1>This run is void</h1>"))
  }

  @Test(arguments: [0, -1, 1e308, 1e-300])
  func absurdFiguresOfAFileMakeAPageAndATable(value: Double) {
    var report = Self.report
    report.measures = ["encap", "latency.memif.50.p50", "pipeline.stage.parse"].flatMap { name in
      [1, 2, Int.max].map { size in
        var one = Self.measure
        (one.name, one.size, one.ours, one.theirs) = (name, size, value, value)
        one.cores = .init(nanoseconds: value, pairs: size)
        one.ratio = .init(median: value, min: value, max: value, pairs: size)
        return one
      }
    }
    #expect(ReportPage(report).html.hasSuffix("</html>\n") && report.text().contains("encap"))
    #expect(RunComparison(report, report, threshold: 0).lines.count == 10)
  }
}

@Suite("Spreads")
struct SampleStatisticsTests {
  @Test("the median is the middle one, or the mean of the two in the middle")
  func theMedianIsInTheMiddle() throws {
    #expect(SampleStatistics([3])?.median == 3)
    #expect(SampleStatistics([3, 1, 2])?.median == 2)
    #expect(SampleStatistics([4, 1, 3, 2])?.median == 2.5)
    let spread = try #require(SampleStatistics([5, 1, 9]))
    #expect(spread.min == 1 && spread.max == 9 && spread.count == 3)
  }

  @Test("nothing, and what is no number, has no spread")
  func nothingHasNoSpread() {
    #expect(SampleStatistics([]) == nil)
    #expect(SampleStatistics([1, .nan]) == nil)
    #expect(SampleStatistics([.infinity]) == nil)
  }

  @Test("half of the figures are on each side of the median", arguments: fixedSeeds)
  func halfOfTheFiguresAreOnEachSide(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    for count in 1...40 {
      let figures = (0..<count).map { _ in Double(random.number(below: 10)) }
      let spread = try #require(SampleStatistics(figures))
      #expect(figures.count { $0 < spread.median } * 2 <= count, "\(random)")
      #expect(figures.count { $0 > spread.median } * 2 <= count, "\(random)")
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

import Workloads

extension BenchmarkReport {
  /// A benchmark parameter that can be a chart's x-axis.
  private struct Axis: Sendable {
    let name: String
    let unit: String
    let key: any WritableKeyPath<BenchmarkResult, Int?> & Sendable
    /// The minimum number of distinct values needed for a chart.
    var stepCountMin: Int = 3
    /// Whether a competitor that was measured at only one step is drawn.
    var showsSinglePoints: Bool = false
  }

  private static let axes: [Axis] = [
    Axis(name: "frame size", unit: "bytes of a frame", key: \BenchmarkResult.size),
    Axis(name: "flows", unit: "flows", key: \BenchmarkResult.flows),
    Axis(name: "stations", unit: "entries of the forwarding table", key: \BenchmarkResult.entries),
    Axis(
      name: "workers", unit: "workers", key: \BenchmarkResult.workers, stepCountMin: 2,
      showsSinglePoints: true),
    Axis(name: "batch", unit: "packets in a batch", key: \BenchmarkResult.batch),
    Axis(name: "peers", unit: "peers", key: \BenchmarkResult.peers),
  ]

  /// The valid results. If a case was measured at two core distances, keeps the one with more
  /// pairs.
  var plotted: [BenchmarkResult] {
    let valid: [BenchmarkResult] = measures.filter { $0.lost == 0 }
    return valid.grouped { one in
      var one: BenchmarkResult = one
      one.cores = nil
      return one.subject
    }.compactMap { $0.max { $0.cores?.pairs ?? 0 < $1.cores?.pairs ?? 0 } }
  }

  var charts: [LineChart] {
    let whole: [BenchmarkResult] = plotted.filter { $0.stage == nil && $0.latencyPoint == nil }
    return Self.axes.flatMap { Self.charts(of: whole, over: $0) } + latencyCharts
  }

  /// Returns a chart for each group of results that differ only in `axis` and competitor.
  private static func charts(of measures: [BenchmarkResult], over axis: Axis) -> [LineChart] {
    func title(_ measure: BenchmarkResult) -> String {
      var rest: BenchmarkResult = measure
      (rest[keyPath: axis.key], rest.cores) = (nil, nil)
      return rest.title
    }
    return measures.grouped { title($0) + $0.unit }.compactMap { group in
      let steps: [Int] = Set(group.compactMap { $0[keyPath: axis.key] }).sorted()
      guard steps.count >= axis.stepCountMin else { return nil }
      let unit: (name: String, size: Double) = group[0].shownUnit
      func values(_ members: [BenchmarkResult], _ figure: (BenchmarkResult) -> Double?) -> [Double?]
      {
        steps.map { step in
          SampleStatistics(members.filter { $0[keyPath: axis.key] == step }.compactMap(figure))
            .map { $0.median / unit.size }
        }
      }
      let theirs: [LineChart.Curve] = group.filter { $0.against != nil }.grouped(by: \.competitor)
        .enumerated().map {
          .init(name: $1[0].competitor, values: values($1, \.theirs), style: "theirs\($0 % 4)")
        }
      let word: String = group[0].entriesWord
      let isOtherTable: Bool = axis.name == "stations" && word != "entries"
      return LineChart(
        title: "\(title(group[0])), by \(isOtherTable ? word : axis.name)",
        stepUnit: isOtherTable ? word : axis.unit, unit: unit.name,
        steps: steps.map(String.init),
        curves: [.init(name: "Weft", values: values(group, \.ours), style: "ours")]
          + theirs.filter { axis.showsSinglePoints || $0.values.count { $0 != nil } > 1 })
    }
  }

  private var latencyCharts: [LineChart] {
    let points: [BenchmarkResult] = plotted.filter { $0.latencyPoint != nil }
    return points.grouped {
      "\($0.latencyPoint?.family ?? "") \($0.size ?? 0) \($0.flows ?? 0) \($0.competitor)"
    }
    .map { group in
      let loads: [Int] = Set(group.compactMap(\.latencyPoint?.load)).sorted()
      let curves: [LineChart.Curve] = [("p50", ""), ("p99", " dashed")].flatMap { name, dashes in
        let members: [BenchmarkResult?] = loads.map { load in
          group.first { $0.latencyPoint?.load == load && $0.latencyPoint?.percentile == name }
        }
        let ours: LineChart.Curve = .init(
          name: "Weft, \(name)", values: members.map(\.?.ours), style: "ours" + dashes)
        let theirs: LineChart.Curve = .init(
          name: "\(group[0].competitor), \(name)", values: members.map(\.?.theirs),
          style: "theirs0" + dashes)
        return group[0].against == nil ? [ours] : [ours, theirs]
      }
      return LineChart(
        title: "Latency under load, \(group[0].size ?? 0) B",
        stepUnit:
          "load, of \(group[0].against == nil ? "Weft" : group[0].competitor)'s rate at 0.5 % loss",
        unit: "µs",
        steps: loads.map { "\($0) %" }, curves: curves, isLogarithmic: true)
    }
  }
}

extension BenchmarkResult {
  /// The stage name, if this is a single pipeline stage's result.
  var stage: String? {
    name.hasPrefix("pipeline.stage.") ? String(name.trimmingPrefix("pipeline.stage.")) : nil
  }

  /// The components of a latency result's name, such as `latency.memif.50.p99`.
  var latencyPoint: (family: String, load: Int, percentile: String)? {
    guard let match = name.wholeMatch(of: /(latency\..+)\.([0-9]+)\.(p[0-9.]+)/),
      let load = Int(match.2)
    else { return nil }
    return (String(match.1), load, String(match.3))
  }
}

extension Array {
  /// Groups elements by key, in order of first appearance.
  func grouped(by key: (Element) -> String) -> [[Element]] {
    var places: [String: Int] = [:]
    var groups: [[Element]] = []
    for element in self {
      let place: Int = places[key(element), default: groups.count]
      if place == groups.count {
        places[key(element)] = place
        groups.append([])
      }
      groups[place].append(element)
    }
    return groups
  }
}

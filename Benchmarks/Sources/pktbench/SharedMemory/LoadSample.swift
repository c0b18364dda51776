// SPDX-License-Identifier: Apache-2.0

import Glibc
import Workloads

/// The load generator's measurements for one time slice of about 0.1 s.
struct LoadSample: Equatable, Sendable {
  var frames: Int
  var seconds: Double
  /// The fraction of time that the generator was idle.
  var waiting: Double
  var lost: Int
  /// Core-to-core latency in nanoseconds before and after the slice, or 0 if not measured.
  var distances: [Double]

  /// Frames per second.
  var rate: Double { Double(frames) / seconds }

  /// Returns the median of a property over slices, or 0 if there are none.
  static func median(_ slices: [LoadSample], _ figure: (LoadSample) -> Double) -> Double {
    SampleStatistics(slices.map(figure))?.median ?? 0
  }
}

/// The time slices of Weft and an optional competitor in one sample pair.
struct LoadSamplePair: Equatable, Sendable {
  var ours: [LoadSample]
  var theirs: [LoadSample]?

  var slices: [LoadSample] { ours + (theirs ?? []) }
}

/// Sample pairs measured at a similar core-to-core latency.
struct CoreLatencyMatchedPairs: Equatable, Sendable {
  /// Nil unless the latency was bimodal.
  var place: BenchmarkResult.CoreDistance.Proximity?
  var pairs: [LoadSamplePair]

  /// The minimum ratio between the medians of the far and near latency clusters.
  private static let contrast: Double = 1.4

  /// Partitions slices into near and far clusters, in that order.
  ///
  /// Drops slices during which the latency changed, and pairs left with only one side. Returns a
  /// single unpartitioned group if nothing remains.
  static func sorted(_ pairs: [LoadSamplePair]) -> [CoreLatencyMatchedPairs] {
    let unsorted: [CoreLatencyMatchedPairs] = [CoreLatencyMatchedPairs(place: nil, pairs: pairs)]
    guard let limit = limit(pairs.flatMap { $0.slices }.flatMap { $0.distances }) else {
      return unsorted
    }
    let heaps: [CoreLatencyMatchedPairs] = [BenchmarkResult.CoreDistance.Proximity.near, .far].map {
      place in
      func like(_ slices: [LoadSample]) -> [LoadSample] {
        slices.filter { slice in slice.distances.allSatisfy { ($0 < limit) == (place == .near) } }
      }
      let kept: [LoadSamplePair] = pairs.map {
        LoadSamplePair(ours: like($0.ours), theirs: $0.theirs.map(like))
      }
      return CoreLatencyMatchedPairs(
        place: place, pairs: kept.filter { !$0.ours.isEmpty && $0.theirs?.isEmpty != true })
    }.filter { !$0.pairs.isEmpty }
    return heaps.isEmpty ? unsorted : heaps
  }

  /// Returns the lowest latency of the far cluster, or nil if the distribution is unimodal.
  ///
  /// Uses Otsu's method on logarithms. Each cluster needs 10 % of the readings, to exclude
  /// outliers.
  static func limit(_ distances: [Double]) -> Double? {
    let sorted: [Double] = distances.filter { $0 > 0 }.sorted()
    let least: Int = max(3, sorted.count / 10)
    guard sorted.count >= 2 * least else { return nil }
    let logarithms: [Double] = sorted.map { log($0) }
    let total: Double = logarithms.reduce(0, +)
    var below: Double = logarithms[..<(least - 1)].reduce(0, +)
    var best: (cut: Int, variance: Double) = (least, -1)
    for cut in least...(sorted.count - least) {
      below += logarithms[cut - 1]
      let (near, far): (Double, Double) = (Double(cut), Double(sorted.count - cut))
      let gap: Double = (total - below) / far - below / near
      let variance: Double = near * far * gap * gap
      if variance > best.variance { best = (cut, variance) }
    }
    let (near, far): (Double, Double) = (
      sorted[best.cut / 2], sorted[(best.cut + sorted.count) / 2]
    )
    return far >= near * contrast ? sorted[best.cut] : nil
  }

  /// Aggregates the pairs, using the median slice rate as each side's value.
  func measure(of subject: PairedBenchmark.Parameters) throws(ScenarioError) -> BenchmarkResult {
    func sample(_ slices: [LoadSample]) -> Sample {
      Sample(value: LoadSample.median(slices) { $0.rate })
    }
    var measure: BenchmarkResult = try PairedBenchmark.measure(
      of: subject, from: pairs.map { .init(ours: sample($0.ours), theirs: $0.theirs.map(sample)) })
    let theirs: [LoadSample] = pairs.flatMap { $0.theirs ?? [] }
    measure.generatorWaiting = BenchmarkResult.ValuePair(
      ours: LoadSample.median(pairs.flatMap { $0.ours }) { $0.waiting },
      theirs: theirs.isEmpty ? nil : LoadSample.median(theirs) { $0.waiting })
    measure.cores = SampleStatistics(pairs.flatMap { $0.slices }.flatMap { $0.distances }).map {
      BenchmarkResult.CoreDistance(place: place, nanoseconds: $0.median, pairs: pairs.count)
    }
    return measure
  }
}

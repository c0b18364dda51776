// SPDX-License-Identifier: Apache-2.0

import Glibc

/// What the load program saw in about a tenth of a second.
struct LoadSample: Equatable, Sendable {
  var frames: Int
  var seconds: Double
  /// The share of that time in which the generator had nothing to do.
  var waiting: Double
  var lost: Int
  /// Nanoseconds of a cache line from core to core, before and afterwards; 0 if not measured.
  var distances: [Double]

  /// Frames in a second.
  var rate: Double { Double(frames) / seconds }

  /// The median of something that slices have; 0 of none.
  static func median(_ slices: [LoadSample], _ figure: (LoadSample) -> Double) -> Double {
    SampleStatistics(slices.map(figure))?.median ?? 0
  }
}

/// The slices of ours and of a competitor in one pair; without a competitor theirs are nil.
struct LoadSamplePair: Equatable, Sendable {
  var ours: [LoadSample]
  var theirs: [LoadSample]?

  var slices: [LoadSample] { ours + (theirs ?? []) }
}

/// Pairs in which the two cores were equally far apart.
struct ComparablePairs: Equatable, Sendable {
  /// Nil if the machine showed one distance only.
  var place: BenchmarkResult.CoreDistance.Proximity?
  var pairs: [LoadSamplePair]

  /// The far heap's median is at least so many times the near one's.
  private static let contrast: Double = 1.4

  /// Sorts slices by distance, near first.
  ///
  /// One in which it changed is left out, and so is a pair that has slices of one side only. If
  /// nothing remains they stay unsorted.
  static func sorted(_ pairs: [LoadSamplePair]) -> [ComparablePairs] {
    let unsorted: [ComparablePairs] = [ComparablePairs(place: nil, pairs: pairs)]
    guard let limit = limit(pairs.flatMap { $0.slices }.flatMap { $0.distances }) else {
      return unsorted
    }
    let heaps: [ComparablePairs] = [BenchmarkResult.CoreDistance.Proximity.near, .far].map {
      place in
      func like(_ slices: [LoadSample]) -> [LoadSample] {
        slices.filter { slice in slice.distances.allSatisfy { ($0 < limit) == (place == .near) } }
      }
      let kept: [LoadSamplePair] = pairs.map {
        LoadSamplePair(ours: like($0.ours), theirs: $0.theirs.map(like))
      }
      return ComparablePairs(
        place: place, pairs: kept.filter { !$0.ours.isEmpty && $0.theirs?.isEmpty != true })
    }.filter { !$0.pairs.isEmpty }
    return heaps.isEmpty ? unsorted : heaps
  }

  /// The least distance of the far heap; nil if there is only one.
  ///
  /// Otsu's method on logarithms. A heap has a tenth of all at least, so that a few disturbed
  /// readings are none.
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

  /// Their figures: a side's rate in a pair is the median of its slices.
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

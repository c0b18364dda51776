// SPDX-License-Identifier: Apache-2.0

/// One line of a result: what ours does beside a competitor, or alone, at one size.
///
/// Every scenario reports in this form. What does not apply to a measure is nil, and its key is
/// then absent from the JSON, never null.
struct BenchmarkResult: Codable, Equatable, Sendable {
  /// What the figures of pairs are.
  enum Unit: String, Sendable {
    case framesPerSecond = "frames/s"
    case bytesPerSecond = "bytes/s"
    case connectionsPerSecond = "connections/s"
    case queriesPerSecond = "queries/s"
    case requestsPerSecond = "requests/s"
    case milliseconds = "ms"
    case microseconds = "µs"
    case nanosecondsPerFrame = "ns/frame"
    case nanosecondsPerKey = "ns/key"
    case nanosecondsPerChange = "ns/change"

    /// Whether the smaller figure is the better one, as of times.
    var isLessBetter: Bool { !rawValue.hasSuffix("/s") }

    /// A sample's figure: its own value if it has one, otherwise what follows from its rate.
    func figure(of sample: Sample) -> Double {
      sample.value ?? (isLessBetter ? 1e9 / sample.rate : sample.rate)
    }

    /// How many times as good ours is.
    func ratio(of ours: Sample, to theirs: Sample) -> Double {
      isLessBetter
        ? figure(of: theirs) / figure(of: ours) : figure(of: ours) / figure(of: theirs)
    }
  }

  /// A figure of each side.
  struct ValuePair: Codable, Equatable, Sendable {
    var ours: Double
    var theirs: Double?
  }

  /// Ours over theirs, pair by pair; of times the other way round, so that more is always better.
  struct Ratio: Codable, Equatable, Sendable {
    var median: Double
    var min: Double
    var max: Double
    /// Pairs measured in turn.
    var pairs: Int
    /// That of each pair; nil in files of earlier versions.
    var rounds: [Double]?
  }

  /// How far ours was apart in the rounds of a measure without a competitor.
  struct Range: Codable, Equatable, Sendable {
    var min: Double
    var max: Double
    var rounds: Int
  }

  /// How far the generator's core was from the switch's.
  struct CoreDistance: Codable, Equatable, Sendable {
    enum Proximity: String, Codable, Sendable {
      case near, far
    }

    /// Nil if the machine showed one distance only.
    var place: Proximity?
    /// What a cache line took from one to the other.
    var nanoseconds: Double
    /// Pairs, or rounds, that were measured at this distance.
    var pairs: Int
  }

  /// What was measured, like `encap` or `pipeline.stage.lookup`.
  var name: String
  /// Bytes of a frame, without its frame check sequence; nil where there are no frames.
  var size: Int?
  /// Entries of the forwarding table; nil where it does not matter.
  var entries: Int?
  /// Packets that are dealt with together; nil where it does not matter.
  var batch: Int?
  /// Peers that packets go to in turn; nil where it does not matter.
  var peers: Int?
  /// Workers at the same time; nil where their number is not what is varied.
  var workers: Int?
  /// Flows that take turns; nil where their number cannot be chosen.
  var flows: Int?
  /// Whose driver sent and counted in shared memory, `dpdk` or `own`; nil with other ports.
  var client: String?
  /// Nil where it was not looked at.
  var cores: CoreDistance?
  /// The best of the competitor's settings, with which it was measured; nil if it has only one.
  var theirSetting: String?
  /// The competitor's version, where it is a program that tells.
  var theirVersion: String?
  /// Bytes of the longest frame at the receiver's end of a wire, after GRO; nil if nobody looked.
  var longestPacket: ValuePair?
  /// The share of its time in which the generator had nothing to do, from 0 to 1.
  ///
  /// Up to 0.05 it was the limit, and that side's rate is a lower bound.
  var generatorWaiting: ValuePair?
  /// The competitor's name; nil if ours was measured alone.
  var against: String?
  /// The median of ours, in `unit`.
  var ours: Double
  /// The median of theirs, in `unit`.
  var theirs: Double?
  /// What the figures count, like `frames/s` or `ns/frame`.
  var unit: String
  /// True if the smaller figure is the better one, as of times; otherwise nil.
  ///
  /// The ratio is then theirs over ours.
  var isLessBetter: Bool?
  /// Frames for each second of processor time, all cores and interrupts included.
  var perCPUSecond: ValuePair?
  /// Nanoseconds of the forwarding core for each frame, its waiting left out; nil if neither side
  /// tells.
  var forwarderTime: ValuePair?
  /// The share of our worker's breaths that found nothing, from 0 to 1.
  ///
  /// Above 0.05 the generator was the limit, and the ratio is a lower bound.
  var idleBreaths: Double?
  /// How ours compares; nil if it was measured alone.
  var ratio: Ratio?
  /// How steady ours was; nil beside a competitor, where `ratio` says it.
  var range: Range?
  /// Our figure of each round; nil where a scenario keeps none.
  var rounds: [Double]?
  /// Frames of either side that nobody can account for, or that were counted twice, summed over all
  /// rounds; 0 in every valid run.
  var lost: Int

  enum CodingKeys: String, CodingKey {
    case name, size, entries, batch, peers, against, ours, theirs, unit
    case isLessBetter = "less_is_better"
    case perCPUSecond = "per_cpu_second"
    case forwarderTime = "forwarder_ns_per_frame"
    case idleBreaths = "idle_breaths"
    case theirSetting = "their_setting"
    case theirVersion = "their_version"
    case longestPacket = "longest_packet"
    case generatorWaiting = "generator_waiting"
    case workers, flows, client, cores, ratio, range, rounds, lost
  }

  /// Whether one of our rounds is more than 10 % from their median.
  var isNoisy: Bool { rounds?.contains { abs($0 - ours) > 0.1 * ours } ?? false }

  /// Gathers the figures of a measure; the others can be set afterwards.
  init(name: String, size: Int?, ours: Double, unit: String, lost: Int) {
    self.name = name
    self.size = size
    self.ours = ours
    self.unit = unit
    self.lost = lost
  }
}

/// The middle and the ends of a few figures of the same thing.
struct SampleStatistics: Equatable, Sendable {
  let median: Double
  let min: Double
  let max: Double
  let count: Int

  /// Sums figures up; nil if there are none, or if one is not a finite number.
  ///
  /// The median of an even number of figures is the mean of the two in the middle.
  init?(_ figures: [Double]) {
    let sorted = figures.sorted()
    guard let first = sorted.first, let last = sorted.last, figures.allSatisfy(\.isFinite) else {
      return nil
    }
    let middle = sorted.count / 2
    median =
      sorted.count % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2
    min = first
    max = last
    count = sorted.count
  }
}

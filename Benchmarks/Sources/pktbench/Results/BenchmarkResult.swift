// SPDX-License-Identifier: Apache-2.0

import Workloads

/// One measurement of Weft (`ours`) and, optionally, a competitor (`theirs`).
///
/// Fields that do not apply are nil and are omitted from the JSON.
struct BenchmarkResult: Codable, Equatable, Sendable {
  enum Unit: String, Sendable {
    case framesPerSecond = "frames/s"
    case bytesPerSecond = "bytes/s"
    case connectionsPerSecond = "connections/s"
    case queriesPerSecond = "queries/s"
    case requestsPerSecond = "requests/s"
    case percentOfCore = "% of a core"
    case percentOfRate = "% of the rate"
    case packets
    case mebibytes = "MiB"
    case milliseconds = "ms"
    case microseconds = "µs"
    case nanosecondsPerFrame = "ns/frame"
    case nanosecondsPerKey = "ns/key"
    case nanosecondsPerChange = "ns/change"

    /// True for durations and costs, false for rates and their shares.
    var isLessBetter: Bool { !rawValue.hasSuffix("/s") && self != .percentOfRate }

    /// Returns the sample's explicit value, or else one derived from its rate.
    func figure(of sample: Sample) -> Double {
      sample.value ?? (isLessBetter ? 1e9 / sample.rate : sample.rate)
    }

    /// Returns the performance ratio. Above 1, Weft is better.
    func ratio(of ours: Sample, to theirs: Sample) -> Double {
      isLessBetter
        ? figure(of: theirs) / figure(of: ours) : figure(of: ours) / figure(of: theirs)
    }
  }

  /// A value for Weft and one for the competitor.
  struct ValuePair: Codable, Equatable, Sendable {
    var ours: Double
    var theirs: Double?
  }

  /// Statistics of the per-pair performance ratios. Above 1, Weft is better.
  struct Ratio: Codable, Equatable, Sendable {
    var median: Double
    var min: Double
    var max: Double
    var pairs: Int
    /// The ratio of each pair. Nil in older result files.
    var rounds: [Double]?
    /// True or nil: `isInconclusive`, for readers of the JSON.
    var inconclusive: Bool?
  }

  /// The spread across rounds of a measurement without a competitor.
  struct Range: Codable, Equatable, Sendable {
    var min: Double
    var max: Double
    var rounds: Int
  }

  /// The latency between the generator's core and the switch's.
  struct CoreDistance: Codable, Equatable, Sendable {
    enum Proximity: String, Codable, Sendable {
      case near, far
    }

    /// Nil unless the latency was bimodal.
    var place: Proximity?
    /// The one-way cache line transfer time.
    var nanoseconds: Double
    /// Pairs, or rounds, that were measured at this distance.
    var pairs: Int
  }

  /// What was measured, like `encap` or `pipeline.stage.lookup`.
  var name: String
  /// The frame size in bytes, excluding the FCS.
  var size: Int?
  /// The table size.
  var entries: Int?
  /// The batch size in packets.
  var batch: Int?
  /// The number of destination peers.
  var peers: Int?
  /// The number of workers, if the scenario varies it.
  var workers: Int?
  /// The number of flows, if configurable.
  var flows: Int?
  /// The shared-memory load generator's driver: `dpdk` or `own`.
  var client: String?
  /// Descriptors per shared-memory ring.
  var ring: Int?
  /// The longest time for which the machine took the switch's core away during one trial's
  /// duration, in microseconds; the median over the rounds.
  var longestGap: Double?
  var cores: CoreDistance?
  /// The competitor's best configuration, if several were tried.
  var theirSetting: String?
  var theirVersion: String?
  /// The longest frame on the receiver's underlay after GRO, in bytes.
  var longestPacket: ValuePair?
  /// The fraction of time that the generator was idle. At 0.05 or below, the generator was the
  /// bottleneck and the rate is a lower bound.
  var generatorWaiting: ValuePair?
  /// What held the rate down, between the hosts of a cluster.
  var limit: StreamLimit?
  /// The competitor's name.
  var against: String?
  /// Weft's median, in `unit`.
  var ours: Double
  /// The competitor's median, in `unit`.
  var theirs: Double?
  /// For example, `frames/s` or `ns/frame`.
  var unit: String
  /// True if lower values are better, in which case the ratio is inverted. Otherwise nil.
  var isLessBetter: Bool?
  /// Frames for each second of processor time, all cores and interrupts included.
  var perCPUSecond: ValuePair?
  /// The forwarding core's busy nanoseconds per frame.
  var forwarderTime: ValuePair?
  /// The fraction of idle worker iterations. Above 0.05, the generator was the bottleneck and the
  /// ratio is a lower bound.
  var idleBreaths: Double?
  /// Present only with a competitor.
  var ratio: Ratio?
  /// Present only without a competitor.
  var range: Range?
  /// Weft's value in each round, if recorded.
  var rounds: [Double]?
  /// Frames unaccounted for or counted twice, over both sides and all rounds. 0 in a valid run.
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
    case longestGap = "longest_gap_us"
    case workers, flows, client, ring, cores, ratio, range, rounds, lost, limit
  }

  init(name: String, size: Int?, ours: Double, unit: String, lost: Int) {
    self.name = name
    self.size = size
    self.ours = ours
    self.unit = unit
    self.lost = lost
  }
}

// SPDX-License-Identifier: Apache-2.0

import Workloads

/// A benchmark with its own subcommand, registered in `Scenarios.all`.
///
/// Its options, help and validation, for both the command line and scenario files, derive from
/// `description`.
protocol Scenario: SendableMetatype {
  static var description: ScenarioDescription { get }

  /// Runs the measurements in `plan`.
  ///
  /// Implementations must register cleanup with `run.atEnd` before creating a resource, and check
  /// for interruption between long steps.
  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult]
}

/// The range and defaults of a numeric option.
struct NumericOptionSpec: Equatable, Sendable {
  let range: ClosedRange<Int>
  /// The default values.
  let fallback: [Int]
  /// The unit shown in help, such as `bytes` or `entries`.
  let unit: String
}

/// A scenario's name, help text, options and defaults. Unsupported options are nil.
struct ScenarioDescription: Sendable {
  /// The subcommand, and `scenario` in a file.
  let name: String
  /// A one-sentence summary.
  let abstract: String
  /// The methodology, shown by `--help`.
  let method: String
  /// Frame sizes, excluding the FCS.
  var sizes: NumericOptionSpec?
  /// Table sizes.
  let entries: NumericOptionSpec?
  /// The help text for `--entries`.
  var entriesMeaning: String = "Forwarding table entries"
  /// Batch sizes, in packets.
  var batches: NumericOptionSpec?
  /// Numbers of destination peers.
  var peers: NumericOptionSpec?
  /// Numbers of workers on each host. The default depends on the machine.
  var workers: NumericOptionSpec?
  /// Numbers of streams, if `--streams` and `--wire` are the only `StreamOptions`.
  var streamCounts: NumericOptionSpec?
  /// The MTU of the link between the hosts. The range of `sizes` assumes the default MTU.
  var wireMTU: NumericOptionSpec?
  /// Additional competitors for `--encrypted`, or nil if encryption is unsupported.
  var competitorsOfEncrypted: [String]?
  /// Further competitors for `--encrypted`, which run only if they are named.
  var optionalCompetitorsOfEncrypted: [String] = []
  /// Whether the scenario accepts `StreamOptions`.
  var hasStreams = false
  /// Whether the scenario accepts `SharedMemoryOptions`.
  var hasSharedMemory = false
  var competitors: [String]
  var defaultCompetitors: [String]
  /// The default number of sample pairs, or of rounds without a competitor.
  let pairs: Int
  /// The default duration of one sample.
  let seconds: Double
  let needsRoot: Bool
}

/// The scenarios of this program; a new one is added here and nowhere else.
enum Scenarios {
  /// In the order of the help.
  static let all: [any Scenario.Type] = [
    PipelineScenario.self, MACLookupScenario.self, SnapshotPublishScenario.self,
    WorkersScenario.self,
    CipherScenario.self, EncapScenario.self, DecapScenario.self, BridgeScenario.self,
    StreamScenario.self, SleeveScenario.self, EncryptedScenario.self, LatencyScenario.self,
    LossScenario.self, IdleScenario.self, IdlePortsScenario.self, FilterOverheadScenario.self,
    DNSScenario.self, IPAMScenario.self, RestartGapScenario.self, ApplicationScenario.self,
    CostScenario.self, FullNetworkScenario.self, ScalingScenario.self, FloodScenario.self,
  ]
}

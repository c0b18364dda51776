// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import TOML
import Workloads

/// `pktbench run FILE`: runs a scenario file.
struct RunFileCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "run",
    abstract: "Run a scenario from a file.",
    discussion: """
      A scenario file is TOML with one key for each command-line option. Only scenario is \
      required; list keys need brackets even for one value.

        scenario = "pipeline"        # a scenario's name
        size = [64, 512, 1350]       # --size
        entries = [16, 65536]        # --entries
        batch = [1, 32]              # --batch
        peers = [1, 4]               # --peers
        wire-mtu = 9000              # --wire-mtu
        encrypted = true             # --encrypted
        offloads = "on"              # --offloads
        hosts = 2                    # --hosts
        path = ["outward", "host"]   # --path
        streams = [1, 4]             # --streams
        both-ways = true             # --both-ways
        tunnel-segmentation = "off"  # --tunnel-segmentation
        wire = true                  # --wire
        round-trip = true            # --round-trip
        isolation = true             # --isolation
        datapath = ["engine"]        # --datapath
        ipv6 = "outside"             # --ipv6
        ports = "memif"              # --ports
        underlay = "dpdk"            # --underlay
        flows = [1, 10000]           # --flows
        policy = true                # --policy
        silent = 500                 # --silent
        ring = 4096                  # --ring
        client = "own"               # --client
        weftd = "other/weftd"        # --weftd
        hold = 10                    # --hold
        against = []                 # --against; an empty list measures only Weft
        pairs = 5                    # --pairs
        seconds = 0.2                # --seconds

      All errors are reported together, with line numbers and accepted values. Examples are in \
      Benchmarks/scenarios.

      \(ExitStatus.help)
      """)

  @Argument(help: ArgumentHelp("The scenario file.", valueName: "file"))
  var file: String

  @OptionGroup(title: "Results") var results: ResultOptions

  func run() throws {
    let read: ScenarioFile
    do throws(ConfigurationErrors) {
      read = try ScenarioFile.load(path: file)
    } catch {
      for line in error.description.split(separator: "\n") {
        ScenarioRunner.logError(String(line))
      }
      throw ArgumentParser.ExitCode(ExitStatus.file.rawValue)
    }
    try ScenarioRunner.run(read.scenario, read.plan, results: results)
  }
}

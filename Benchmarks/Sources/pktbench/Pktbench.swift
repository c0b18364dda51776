// SPDX-License-Identifier: Apache-2.0

// pktbench measures Weft and compares it with competitors.
//
// Each `Scenario` in `Scenarios.all` is available as a subcommand (`ScenarioCommand`) and from a
// file (`ScenarioFile`).
//
// - Command/ parses options into a `ScenarioPlan`.
// - Framework/ runs it (`ScenarioRunner`), alternates Weft and the competitor (`PairedBenchmark`),
//   and cleans up on ^C (`RunCancellationFlag`).
// - Results/ and Page/ store and render a `BenchmarkReport`; Machine/ describes the host.
// - Pipeline/, Table/, Publish/ and Sealing/ hold the scenarios that need no network.
// - Live/ holds the scenarios that use the kernel, on testbeds from Laboratory/.
// - SharedMemory/ measures complete daemons with memif and vhost-user ports.
// - Daemon/ measures services, DNS, address allocation and restarts.
// - Applications/ measures Redis and nginx on a cluster with default settings.
// - Floods/ measures multicast, ARP and the idle cost of a mesh.
// - Search/ finds lossless rates.
// - Tester/ sends, counts and reflects traffic on real machines.
// - Cluster/ measures TCP between two hosts of a running cluster.
// - Replay/ runs capture files through the switch.

import APICore
import ArgumentParser
import Workloads

/// The root command.
@main
struct Pktbench: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "pktbench",
    abstract: "Benchmark Weft's data plane against its competitors.",
    discussion: """
      Each scenario repeats one measurement, alone or alternating with a competitor. Results are \
      printed as a table with a description of the machine; --json also saves them. Progress goes \
      to standard error.

      A result is the median of all rounds. A ratio is that of the two sides' medians; above 1, \
      Weft is better. Its confidence interval comes from the back-to-back pairs of samples, and \
      the ratio is inconclusive if that interval includes 1. A noisy result gets further rounds, \
      up to --pairs-max. Frames per CPU \
      second include all cores and interrupts. Load average and steal time are reported because \
      background load distorts results: compare ratios, and trust absolute rates only on an idle \
      machine.

      EXAMPLES
        pktbench all --html weft.html --json a.json    the standard set
        pktbench compare a.json b.json                 what has changed
        pktbench send eth1 --imix                      to pktbench sink on another machine
        pktbench scaling --html cores.html             encrypted TCP by the number of workers
        pktbench cluster 10.32.0.7                     to pktbench cluster --serve on another host
        pktbench pipeline                              all sizes and tables
        pktbench pipeline --size 64 --entries 65536    one of them
        pktbench table --entries 65536                 the table against plain C
        pktbench pipeline --json results.json --quiet  for a script
        pktbench encap --ports memif                   a full weftd against DPDK
        pktbench encap --ports dpdk                    the same on DPDK's ports
        pktbench run Benchmarks/scenarios/pipeline.toml

      \(ExitStatus.help)
      """,
    version: Version.withBuildKind,
    subcommands: [
      AllCommand.self, DoctorCommand.self, CompareCommand.self, ReportCommand.self,
      SendCommand.self, SinkCommand.self, ReflectCommand.self, ClusterCommand.self,
    ]
      + Scenarios.all.map { command(for: $0) }
      + [RunFileCommand.self, ReplayCommand.self, LoadCommand.self, LoadServer.self])

  private static func command<Measured: Scenario>(
    for scenario: Measured.Type
  ) -> any ParsableCommand.Type {
    ScenarioCommand<Measured>.self
  }
}

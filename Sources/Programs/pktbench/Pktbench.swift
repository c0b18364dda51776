// SPDX-License-Identifier: Apache-2.0

// The benchmark: what our data plane does, beside others that do the same.
//
// A `Scenario` measures one thing; `Scenarios.all` lists them, and each is a subcommand
// (`ScenarioCommand`) and a kind of scenario file (`ScenarioFile`). Command/ reads what to measure
// into a `ScenarioPlan`; Framework/ runs it (`ScenarioRunner`, `ScenarioRun`), measures ours and
// theirs in turn (`PairedBenchmark`), and takes everything down when somebody presses ^C
// (`Interruption`). Results/ is what comes out: a `BenchmarkReport` of `BenchmarkResult`s. Machine/
// says where: `MachineReport`, `ProcessorTimes`. Pipeline/, Table/, Publish/ and Sealing/ have the
// scenarios that need no network; Live/ has those with a real kernel, on the benches of
// Laboratory/. SharedMemory/ has whole daemons between ports in shared memory
// (`SharedMemoryComparison`). Daemon/ has their control planes: services, names, addresses and
// restarts. Search/ looks for rates without loss, and Page/ makes a page of a report.
// Tester/ sends, counts and reflects on the ports of real machines.
// Replay/ measures nothing: it runs capture files through the switch.

import ArgumentParser
import Reports

/// `pktbench`: what Weft's data plane does beside others, measured.
@main
struct Pktbench: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "pktbench",
    abstract: "Benchmark Weft's data plane against its competitors.",
    discussion: """
      Each scenario repeats one measurement, alone or alternating with a competitor. Results are \
      printed as a table with a description of the machine; --json also saves them. Progress goes \
      to standard error.

      A result is the median of all rounds. Ratios are computed for each back-to-back pair of \
      samples and shown as median, minimum and maximum; above 1, Weft is better. Frames per CPU \
      second include all cores and interrupts. Load average and steal time are reported because \
      background load distorts results: compare ratios, and trust absolute rates only on an idle \
      machine.

      EXAMPLES
        pktbench all --html weft.html --json a.json    the standard set
        pktbench compare a.json b.json                 what has changed
        pktbench send eth1 --imix                      to pktbench sink on another machine
        pktbench pipeline                              all sizes and tables
        pktbench pipeline --size 64 --entries 65536    one of them
        pktbench table --entries 65536                 the table against plain C
        pktbench pipeline --json results.json --quiet  for a script
        pktbench encap --ports memif                   a full weftd against DPDK
        pktbench encap --ports dpdk                    the same on DPDK's ports
        pktbench run Benchmarks/scenarios/pipeline.toml

      \(ExitStatus.help)
      """,
    version: Version.text,
    subcommands: [
      AllCommand.self, DoctorCommand.self, CompareCommand.self, ReportCommand.self,
      SendCommand.self, SinkCommand.self, ReflectCommand.self,
    ]
      + Scenarios.all.map { command(for: $0) }
      + [RunFileCommand.self, ReplayCommand.self, LoadCommand.self, LoadServer.self])

  private static func command<Measured: Scenario>(
    for scenario: Measured.Type
  ) -> any ParsableCommand.Type {
    ScenarioCommand<Measured>.self
  }
}

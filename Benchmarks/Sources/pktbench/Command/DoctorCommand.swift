// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import HostAPI
import HostNetwork
import TOML
import Tuning
import Workloads

/// `pktbench doctor`: reports machine settings that limit benchmark results.
struct DoctorCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "doctor", abstract: "Check this machine's tuning and suggest improvements.",
    discussion: """
      Checks the two cores that scenarios use (the first two in this process's affinity mask) and, \
      with --interface, a NIC. Changes nothing, and exits with 0 regardless of the findings. `weft \
      doctor` gives the same advice if workers are configured to spin.
      """)

  @Option(help: ArgumentHelp("The NIC that will carry the load.", valueName: "name"))
  var interface: String?

  @Flag(help: "Print JSON.")
  var json: Bool = false

  func run() throws {
    try ScenarioRunner.reportingErrors {
      let found: [HostCheckResult] = try Self.findings(interface: interface)
      guard !json else { return print(try JSONCoding.pretty(["findings": found])) }
      for finding in found {
        print((finding.level == .ok ? "ok    " : "note  ") + finding.text)
        if !finding.advice.isEmpty { print("      " + finding.advice) }
      }
    }
  }

  /// Runs the tuning checks for the benchmark cores and, optionally, a NIC.
  static func findings(interface: String? = nil) throws -> [HostCheckResult] {
    let machine = try SystemInfo()
    let name: String? = try interface.map { wanted in
      guard let link = machine.links.first(where: { $0.isNamed(wanted) }) else {
        throw ScenarioError(
          .usage,
          "--interface: there is no \(SafeQuoting.text(wanted)); accepted: "
            + listed(machine.links.map(\.name), "or"))
      }
      return link.name
    }
    let cores: BenchmarkCores = try BenchmarkCores.available()
    return TuningCheck(
      pollers: [cores.generator, cores.worker], on: machine, interface: name
    ) {
      "run: taskset -c \($0.map(String.init).joined(separator: ",")) pktbench …"
    }.findings
  }
}

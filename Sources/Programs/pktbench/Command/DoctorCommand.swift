// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import HostNetwork
import Reports
import TOML
import Tuning

/// `pktbench doctor`: what limits the figures of this machine.
struct DoctorCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "doctor", abstract: "Says what limits this machine, and what to do.",
    discussion: """
      It looks at the two cores that scenarios take, which are the first that this process may \
      use, and with --interface at a NIC. It changes nothing, and ends with 0 whatever it finds. \
      `weft doctor` gives the same advice for a file whose workers spin.
      """)

  @Option(help: ArgumentHelp("A NIC that is to carry the load.", valueName: "name"))
  var interface: String?

  @Flag(help: "Print JSON.")
  var json: Bool = false

  func run() throws {
    try ScenarioRunner.told {
      let found: [HostFinding] = try Self.findings(interface: interface)
      guard !json else { return print(try JSONForm.pretty(["findings": found])) }
      for finding in found {
        print((finding.level == .ok ? "ok    " : "note  ") + finding.text)
        if !finding.advice.isEmpty { print("      " + finding.advice) }
      }
    }
  }

  /// What is right and what is not, for the cores that scenarios take.
  static func findings(interface: String? = nil) throws -> [HostFinding] {
    let machine: Machine = try Machine()
    let name: String? = try interface.map { wanted in
      guard let link = machine.links.first(where: { $0.isNamed(wanted) }) else {
        throw ScenarioError(
          .usage,
          "--interface: there is no \(Quoted.text(wanted)); accepted: "
            + listed(machine.links.map(\.name), "or"))
      }
      return link.name
    }
    let cores: LaboratoryCores = try LaboratoryCores.available()
    return TuningExamination(
      pollers: [cores.generator, cores.worker], on: machine, interface: name
    ) {
      "run: taskset -c \($0.map(String.init).joined(separator: ",")) pktbench …"
    }.findings
  }
}

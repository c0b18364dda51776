// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import CLaboratory
import Foundation
import HostNetwork
import Workloads

/// `pktbench load`: sends traffic through an already running daemon.
struct LoadCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "load",
    abstract: "Send load through a running weftd, from a memif port to a VXLAN underlay.",
    discussion: """
      Connects to both memif sockets from the first core, without DPDK. Emulates a container \
      (\(LoadProcess.sender.address), \(LoadProcess.sender.mac)) and a remote VXLAN endpoint \
      (\(LoadProcess.farHost.address), \(LoadProcess.farHost.mac), VNI \(LoadProcess.network)) \
      that does not answer ARP. The daemon's underlay must use \(LoadProcess.nearHost.address) and \
      \(LoadProcess.nearHost.mac), as in configs/memif-vxlan.toml. A lost or corrupted frame fails \
      the run.

      \(ExitStatus.help)
      """)

  @Argument(help: ArgumentHelp("The socket of the container's port.", valueName: "port"))
  var port: String

  @Argument(help: ArgumentHelp("The socket of the underlay.", valueName: "underlay"))
  var underlay: String

  @Option(help: ArgumentHelp("Frame size in bytes, excluding the FCS.", valueName: "bytes"))
  var size: Int = 64

  @Option(help: ArgumentHelp("Duration in seconds.", valueName: "seconds"))
  var seconds: Double = 2

  func validate() throws {
    guard SharedMemorySetting.sizes.range.contains(size) else {
      throw ValidationError(
        "--size: \(size) is out of range; accepted: \(SharedMemorySetting.sizes.interval)")
    }
    guard ScenarioDescription.secondsRange.contains(seconds) else {
      throw ValidationError("--seconds: \(seconds) is out of range; accepted: from 0.001 to 60")
    }
  }

  func run() throws {
    let run = ScenarioRun()
    defer { run.cleanUps.run() }
    try ScenarioRunner.reportingErrors { print(try send(in: run)) }
  }

  private func send(in run: ScenarioRun) throws -> String {
    guard SystemInfo.isRoot else { throw ScenarioError(.permission, "load requires root") }
    // The load generator has a private /run.
    let root: String = "/proc/\(ProcessInfo.processInfo.processIdentifier)/root"
    let sockets: [SharedMemoryServerSocket] = [port, underlay].map {
      SharedMemoryServerSocket(
        path: root + URL(filePath: $0).resolvingSymlinksInPath().path, kind: .memif)
    }
    let load = try LoadProcess(
      try LoadGeneratorExecutable.own(), at: .init(entrance: sockets[0], outlet: sockets[1]),
      of: "weftd",
      core: try SystemInfo().cores.first ?? 0, in: run)
    try load.begin(.encap, size: size, flows: 1)
    let slices: [LoadSample] = try load.slices(seconds: seconds)
    let lost: Int = slices.reduce(0) { $0 + $1.lost }
    guard lost == 0 else { throw ScenarioError(.failed, "\(lost) frames are lost") }
    try load.prove()
    return
      "\(figure(LoadSample.median(slices) { $0.rate })) frames/s of \(size) bytes from memif into "
      + "VXLAN; \(slices.reduce(0) { $0 + $1.frames }) frames, none lost"
  }
}

/// A hidden subcommand that runs the built-in memif load generator as a child process.
struct LoadServer: ParsableCommand {
  static let name: String = "serve-load"
  static let configuration = CommandConfiguration(
    commandName: name, shouldDisplay: false)

  func run() { claboratory_serve_load() }
}

// SPDX-License-Identifier: Apache-2.0

import Foundation

/// A switch between two ports in shared memory, with its load program.
///
/// Its programs end with the run.
protocol SharedMemorySwitch {
  var load: LoadProcess { get }
  /// What never sleeps, and so is stopped while others are measured.
  var spinner: LabProcess? { get }

  /// Makes it ready for these frames; gives the setting that it has chosen, if it has several.
  func begin(size: Int, flows: Int) throws -> String?

  /// Throws unless it has done what it is said to do.
  func verify(flows: Int) throws
}

extension SharedMemorySwitch {
  func verify(flows: Int) throws { try load.prove() }

  /// Has it on its core for `body`.
  func awake<Value>(_ body: () throws -> Value) rethrows -> Value {
    spinner?.resume()
    defer { spinner?.pause() }
    return try body()
  }
}

/// What the sides of one run share.
struct SharedMemoryBench {
  let way: TrafficDirection
  /// Those of our daemon and of testpmd; Open vSwitch has only vhost-user.
  var ports = SharedMemoryPorts()
  let client: LoadClient
  let cores: BenchmarkCores
  let run: ScenarioRun

  /// Starts the load program for a switch, once that listens.
  func load(
    at sockets: LoadProcess.Sockets, of name: String, server: LabProcess
  ) throws -> LoadProcess {
    try server.wait(until: "listens", in: run) {
      sockets.both.allSatisfy { FileManager.default.fileExists(atPath: $0.path) }
    }
    let load = try LoadProcess(
      client, at: sockets, of: name, core: cores.generator, in: run)
    try load.query("probe \(cores.worker)")
    return load
  }

  /// Starts a program that ends with the run.
  func start(_ name: String, _ command: [String], in netns: LabNamespace) throws -> LabProcess {
    let process = try LabProcess(name, command, in: netns)
    run.atEnd { process.end() }
    return process
  }
}

/// DPDK's testpmd between the same kinds of ports as ours, which hands frames on unread.
struct SharedMemoryTestpmd: SharedMemorySwitch {
  let load: LoadProcess
  let spinner: LabProcess?

  /// Starts it and leaves it stopped.
  init(on bench: SharedMemoryBench) throws {
    let directory: String = try bench.run.makeDirectory()
    let sockets: LoadProcess.Sockets = .init(
      entrance: PortSocket(path: directory + "/in", kind: bench.ports.entrance(of: bench.way)),
      outlet: PortSocket(path: directory + "/out", kind: bench.ports.outlet(of: bench.way)))
    var command: [String] = [
      "dpdk-testpmd", "-l", "\(bench.cores.generator),\(bench.cores.worker)",
    ]
    command += bench.client.pages.options
    command += sockets.both.enumerated().map { "--vdev=" + $1.server($0) }
    command += [
      "--", "--interactive", "--auto-start", "--forward-mode=io", "--burst=64",
      "--total-num-mbufs=8192", "--no-mlockall", "--disable-link-check", "--no-lsc-interrupt",
    ]
    let process: LabProcess = try bench.start("testpmd", command, in: try LabNamespace("testpmd"))
    _ = try process.output(endingWith: "testpmd> ", seconds: 60)
    load = try bench.load(at: sockets, of: "testpmd", server: process)
    spinner = process
    process.pause()
  }

  func begin(size: Int, flows: Int) throws -> String? {
    try load.begin(.plain, size: size, flows: flows)
    return nil
  }
}

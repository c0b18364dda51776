// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// A switch with two shared-memory ports and its load generator. Both stop when the run ends.
protocol SharedMemorySwitch {
  var load: LoadProcess { get }
  /// The busy-polling process, if any, to suspend while other switches are measured.
  var spinner: LabProcess? { get }
  /// The version of a third-party switch, if known.
  var version: String? { get }

  /// Prepares for this traffic. Returns the chosen tuning setting, if the switch has several.
  func begin(size: Int, flows: Int) throws -> String?

  /// Throws unless the switch forwards correctly with the configured features active.
  func verify(flows: Int) throws
}

extension SharedMemorySwitch {
  var version: String? { nil }

  func verify(flows: Int) throws { try load.prove() }

  /// Tries each setting twice, then applies and returns the fastest.
  func selectFastest(
    of settings: [[String]], in run: ScenarioRun, _ choose: ([String]) throws -> Void
  ) throws -> String {
    let order: [Int] = Array(settings.indices)
    var trials: [[LoadSample]] = order.map { _ in [] }
    for number in order + order.reversed() {
      try choose(settings[number])
      // The first slice warms the caches.
      trials[number] += try load.slices(seconds: 0.3).dropFirst()
    }
    // Compare settings at the same core-to-core latency if possible.
    let all: [LoadSample] = trials.flatMap { $0 }
    let heaps: [[[LoadSample]]] =
      CoreLatencyMatchedPairs.limit(all.flatMap { $0.distances }).map { limit in
        [true, false].map { isNear in
          trials.map { $0.filter { $0.distances.allSatisfy { ($0 < limit) == isNear } } }
        }
      } ?? []
    let like: [[LoadSample]] = heaps.first { heap in heap.allSatisfy { !$0.isEmpty } } ?? trials
    let rates: [Double] = like.map { slices in LoadSample.median(slices) { $0.rate } }
    let best: [String] = settings[order.max { rates[$0] < rates[$1] } ?? 0]
    for (setting, rate) in zip(settings, rates) {
      run.report("  \(load.name), \(setting.joined(separator: " ")): \(figure(rate)) frames/s")
    }
    try choose(best)
    return best.joined(separator: " ")
  }

  /// Resumes the switch for the duration of `body`.
  func awake<Value>(_ body: () throws -> Value) rethrows -> Value {
    spinner?.resume()
    defer { spinner?.pause() }
    return try body()
  }
}

/// The configuration shared by all switches in a comparison.
struct SharedMemoryTestbedConfig {
  let way: TrafficDirection
  /// The port types of Weft and testpmd. Open vSwitch always uses vhost-user, and VPP memif.
  var ports = BenchmarkHostPortKinds()
  let client: LoadGeneratorExecutable
  let cores: BenchmarkCores
  let run: ScenarioRun

  /// Waits for a switch's sockets and starts its load generator.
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

/// DPDK's testpmd in I/O forwarding mode, with the same port types as Weft.
struct SharedMemoryTestpmd: SharedMemorySwitch {
  let load: LoadProcess
  let spinner: LabProcess?

  /// Starts testpmd and suspends it.
  init(on bench: SharedMemoryTestbedConfig) throws {
    let directory: String = try bench.run.makeDirectory()
    let sockets: LoadProcess.Sockets = .init(
      entrance: SharedMemoryServerSocket(
        path: directory + "/in", kind: bench.ports.entrance(of: bench.way)),
      outlet: SharedMemoryServerSocket(
        path: directory + "/out", kind: bench.ports.outlet(of: bench.way)))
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

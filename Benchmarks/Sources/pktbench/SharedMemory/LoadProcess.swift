// SPDX-License-Identifier: Apache-2.0

import Workloads

/// A load generator process connected to one switch. See CLaboratory's `load.c` for its commands.
struct LoadProcess: Sendable {
  /// The sockets at which frames enter a switch and leave it.
  struct Sockets: Sendable {
    var entrance: SharedMemoryServerSocket
    var outlet: SharedMemoryServerSocket

    /// In the order of the load program's ports.
    var both: [SharedMemoryServerSocket] { [entrance, outlet] }
  }

  /// The operation that the switch is expected to perform.
  enum SwitchOperation: String, Sendable {
    case plain, encap, decap, seal, open
    case encapOverIPv6 = "encap6"

    init(_ way: TrafficDirection, isEncrypted: Bool = false) {
      self =
        switch way {
        case .encap: isEncrypted ? .seal : .encap
        case .decap: isEncrypted ? .open : .decap
        case .bridge: .plain
        }
    }
  }

  /// The addresses in generated frames. Must match `load_frames.h`.
  static let sender: (mac: String, address: String) = ("02:00:00:00:00:01", "10.32.0.1")
  static let receiver: (mac: String, address: String) = ("02:00:00:00:00:02", "10.32.0.2")
  static let nearHost: (mac: String, address: String) = ("02:00:00:00:01:01", "192.0.2.1")
  static let farHost: (mac: String, address: String) = ("02:00:00:00:01:02", "192.0.2.2")
  static let ipv6Hosts: (near: String, far: String) = ("2001:db8::1", "2001:db8::2")
  static let network: Int = 42

  /// The switch's name, for messages.
  let name: String
  private let process: LabProcess
  private let run: ScenarioRun

  /// Starts the generator on `core` and connects it to the switch.
  init(
    _ client: LoadGeneratorExecutable, at sockets: Sockets, of name: String, core: Int,
    in run: ScenarioRun
  ) throws {
    let devices: [String] = sockets.both.enumerated().map {
      "--vdev=" + $1.client($0, ring: client.ring)
    }
    let arguments: [String] =
      client.choice == .own
      ? [LoadServer.name] : ["-l", "\(core)"] + client.pages.options + devices
    let process = try LabProcess(
      "the load of \(name)", ["env", "WEFT_LOAD_RING=\(client.ring)", client.program] + arguments,
      in: try LabNamespace("load"))
    run.atEnd { process.end() }
    (self.name, self.process, self.run) = (name, process, run)
    _ = try answer()
    try query("core \(core)")
    guard client.choice == .own else { return }
    for (number, socket) in sockets.both.enumerated() { try query("port \(number) \(socket.path)") }
  }

  /// Sends a command and returns the integers on each response line. Sleeps for `seconds` before
  /// polling, to avoid disturbing the measurement.
  @discardableResult
  func query(_ command: String, taking seconds: Double = 0) throws -> [[Int]] {
    try process.sendMessage(command)
    try run.wait(seconds: seconds)
    return try answer().split(separator: "\n")
      .filter { ["slice ", "proof ", "paced ", "bucket "].contains(where: $0.hasPrefix) }
      .map { line in line.split(separator: " ").compactMap { Int($0) } }
  }

  private func answer() throws -> String {
    try process.output(endingWith: "ok\n", seconds: 60)
  }

  /// Links the switch's underlay to the memif ports of the peer that shares its keys.
  func linkPeer(underlay: String, container: String, for way: TrafficDirection) throws {
    try query("underlay \(way == .decap ? 0 : 1)")
    try query("port 2 \(underlay)")
    try query("port 3 \(container)")
  }

  /// Selects the traffic, and primes the switch with both MAC addresses and all flows.
  func begin(_ job: SwitchOperation, size: Int, flows: Int) throws {
    try query("traffic \(job.rawValue) \(size) \(flows)")
    // Until the switch is ready, frames are lost.
    for _ in 0..<8 {
      try query("answer 1")
      if try query("prove") == [[0, 0]] { break }
    }
    try prove()
    try query("answer \(flows)")
  }

  /// Throws unless frames of every flow arrive intact and exactly once.
  func prove() throws {
    let proof: [Int] = try query("prove").first ?? []
    guard proof.count == 2 else { throw ScenarioError(.failed, "\(name): the load has no proof") }
    guard proof == [0, 0] else {
      throw ScenarioError(
        .failed, "\(name): of the frames that are compared \(proof[0]) are lost, \(proof[1]) wrong")
    }
  }

  /// Sends at a fixed rate, counting frames as lost while the in-flight window is full.
  func trial(_ order: RateSearch.TrialRequest) throws -> (RateSearch.Trial, unaccounted: Int) {
    let total: [Int] = try paced("pace", order)[0]
    return (.init(sent: total[0], seconds: Double(total[2]) / 1e9, arrived: total[1]), total[3])
  }

  /// Sends at a fixed rate and measures latency from each frame's scheduled send time.
  func latencies(_ order: RateSearch.TrialRequest) throws -> LatencyHistogram {
    let lines: [[Int]] = try paced("time", order)
    guard lines[0][3] == 0 else {
      throw ScenarioError(.failed, "\(name): \(lines[0][3]) frames are unaccounted for")
    }
    var histogram = LatencyHistogram()
    for line in lines[1...] where line.count == 2 { histogram.add(line[1], upTo: line[0]) }
    return histogram
  }

  private func paced(_ command: String, _ order: RateSearch.TrialRequest) throws -> [[Int]] {
    let lines: [[Int]] = try query(
      "\(command) \(max(1, Int(order.load))) \(Int(order.seconds * 1e6))", taking: order.seconds)
    guard let total = lines.first, total.count == 5, total[4] == 0 else {
      throw ScenarioError(.failed, "\(name): frames have arrived wrong: \(lines.first ?? [])")
    }
    return lines
  }

  /// Sends at full speed and returns a sample per 0.1 s. Throws if a frame is corrupt.
  func slices(seconds: Double) throws -> [LoadSample] {
    let count: Int = max(1, Int((seconds * 10).rounded()))
    let microseconds: Int = Int(seconds * 1e6) / count
    return try query("run \(count) \(microseconds)", taking: seconds).map { numbers in
      guard numbers.count == 7, numbers[1] > 0 else {
        throw ScenarioError(.failed, "\(name): the load says \(numbers) of a slice")
      }
      guard numbers[4] == 0 else {
        throw ScenarioError(.failed, "\(name): \(numbers[4]) frames have arrived wrong")
      }
      return LoadSample(
        frames: numbers[0], seconds: Double(numbers[1]) / 1e9,
        waiting: Double(numbers[2]) / Double(numbers[1]), lost: numbers[3],
        distances: numbers[5...].map { Double($0) })
    }
  }
}

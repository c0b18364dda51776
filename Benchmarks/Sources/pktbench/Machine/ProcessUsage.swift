// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Foundation
import Workloads

/// The processor time and memory of a process.
struct ProcessUsage {
  let process: Int32

  func cpuSeconds() throws(ScenarioError) -> Double {
    let time: Int64 = claboratory_process_time(process)
    guard time >= 0 else {
      throw ScenarioError(.failed, "the measured process \(process) has ended")
    }
    return Double(time) / 1e9
  }

  /// The resident pages, and the BPF maps that the process holds.
  func mebibytes() throws -> Double {
    var maps: [Double: Double] = [:]
    for name in try FileManager.default.contentsOfDirectory(atPath: "/proc/\(process)/fdinfo") {
      let text: String = read("fdinfo/\(name)")
      if let id = Self.field("map_id", in: text) { maps[id] = Self.field("memlock", in: text) }
    }
    guard let kibibytes = Self.field("VmRSS", in: read("status")) else {
      throw ScenarioError(.failed, "the measured process \(process) has ended")
    }
    return maps.values.reduce(kibibytes * 1024, +) / 1024 / 1024
  }

  private static func field(_ name: String, in text: String) -> Double? {
    text.split(separator: "\n").first { $0.hasPrefix(name + ":") }?
      .split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap { Double($0) }
  }

  private func read(_ file: String) -> String {
    String(
      decoding: FileManager.default.contents(atPath: "/proc/\(process)/\(file)") ?? Data(),
      as: UTF8.self)
  }
}

// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// Kernel memory usage in bytes, from `/proc/meminfo`.
struct KernelMemory: Equatable, Sendable {
  /// All memory that is not free, process memory or reclaimable cache.
  ///
  /// Includes uncounted pages such as veth packet buffers, and per-CPU free lists, which make it
  /// vary by tens of MiB.
  var used: Int
  /// The itemised part of `used`: unreclaimable slab, vmalloc, page tables, per-CPU data and
  /// stacks.
  var counted: Int
  /// `MemAvailable`.
  var available: Int

  /// Parses `/proc/meminfo`. Returns nil if a field is missing.
  init?(_ text: String) {
    var values: [Substring: Int] = [:]
    for line in text.split(separator: "\n") {
      let words = line.split(separator: " ")
      guard words.count == 3, words[2] == "kB", let kibibytes = Int(words[1]),
        0..<(1 << 50) ~= kibibytes
      else { continue }
      values[words[0].dropLast()] = kibibytes << 10
    }
    func sum(_ names: [Substring]) -> Int? {
      var sum = 0
      for name in names {
        guard let value = values[name] else { return nil }
        sum += value
      }
      return sum
    }
    let others: [Substring] = [
      "MemFree", "Buffers", "Cached", "SwapCached", "AnonPages", "SReclaimable",
    ]
    let own: [Substring] = ["SUnreclaim", "VmallocUsed", "PageTables", "Percpu", "KernelStack"]
    guard let total = sum(["MemTotal"]), let rest = sum(others), let counted = sum(own),
      let available = sum(["MemAvailable"])
    else { return nil }
    used = total - rest
    self.counted = counted
    self.available = available
  }

  /// Returns the median of several readings over about a second.
  static func settled(in run: ScenarioRun) throws -> KernelMemory {
    var looks: [KernelMemory] = []
    for _ in 0..<11 {
      try run.wait(seconds: 0.1)
      guard let text = FileManager.default.contents(atPath: "/proc/meminfo"),
        let look = KernelMemory(String(decoding: text, as: UTF8.self))
      else {
        throw ScenarioError(.unavailable, "the kernel does not say what its memory is used for")
      }
      looks.append(look)
    }
    var middle = looks[0]
    middle.used = looks.map(\.used).sorted()[looks.count / 2]
    middle.counted = looks.map(\.counted).sorted()[looks.count / 2]
    return middle
  }

  /// Returns this process's resident set size in bytes, or 0 if unknown.
  static func resident() -> Int {
    let text = FileManager.default.contents(atPath: "/proc/self/statm") ?? Data()
    let words = String(decoding: text, as: UTF8.self).split(separator: " ")
    guard words.count > 1, let pages = Int(words[1]) else { return 0 }
    return pages * sysconf(Int32(_SC_PAGESIZE))
  }
}

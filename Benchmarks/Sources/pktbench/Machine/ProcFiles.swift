// SPDX-License-Identifier: Apache-2.0

// Parsers for /proc files. Malformed input yields an empty string, 0 or false.

/// The parsed contents of `/proc/cpuinfo`.
struct ProcessorList: Equatable {
  /// The first CPU's model name.
  private(set) var model = ""
  private(set) var count = 0
  /// Whether the CPU has the `hypervisor` flag (x86 only).
  private(set) var isVirtual = false

  init(_ text: String) {
    for line in text.split(separator: "\n") {
      guard let colon = line.firstIndex(of: ":") else { continue }
      let key = line[..<colon].filter { $0 != "\t" }
      let value = line[colon...].dropFirst().drop { $0 == " " }
      switch key {
      case "processor": count += 1
      case "model name" where model.isEmpty: model = String(value.prefix(80))
      case "flags" where count == 1:
        isVirtual = value.split(separator: " ").contains("hypervisor")
      default: break
      }
    }
  }
}

/// The total memory, from `/proc/meminfo`.
struct MemorySize: Equatable {
  private(set) var bytes: UInt64 = 0

  init(_ text: String) {
    let line = text.split(separator: "\n").first { $0.hasPrefix("MemTotal:") }
    let words = line?.split(separator: " ") ?? []
    guard words.count == 3, words[2] == "kB", let kibibytes = UInt64(words[1]) else { return }
    let product = kibibytes.multipliedReportingOverflow(by: 1024)
    if !product.overflow { bytes = product.partialValue }
  }
}

/// The load average, from `/proc/loadavg`.
struct LoadAverage: Equatable {
  private(set) var oneMinute = 0.0

  init(_ text: String) {
    guard let word = text.split(separator: " ").first, let load = Double(word), load.isFinite,
      load >= 0
    else { return }
    oneMinute = load
  }
}

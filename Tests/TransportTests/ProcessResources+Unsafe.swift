// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc

/// Inspects this process's descriptors and threads.
///
/// Safety: no pointer escapes a call.
enum ProcessResources {
  /// Includes the descriptor used for the listing.
  static var descriptorCount: Int {
    (try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count) ?? 0
  }

  /// How many raw sockets this process has in its own network namespace.
  static var rawSocketCount: Int {
    // The tenth field is the socket's inode.
    let listing = try? String(contentsOfFile: "/proc/self/net/raw", encoding: .utf8)
    let numbers = Set(
      (listing ?? "").split(separator: "\n").compactMap { line -> String? in
        let fields = line.split(separator: " ")
        return fields.count > 9 ? "socket:[\(fields[9])]" : nil
      })
    let directory = "/proc/self/fd"
    let descriptors = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
    return descriptors.count {
      let target = try? FileManager.default.destinationOfSymbolicLink(atPath: "\(directory)/\($0)")
      return target.map(numbers.contains) ?? false
    }
  }

  /// The names of threads that a transport starts, sorted.
  static var threads: [String] {
    let tasks = (try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/task")) ?? []
    let names = tasks.compactMap {
      try? String(contentsOfFile: "/proc/self/task/\($0)/comm", encoding: .utf8)
    }
    return names.filter { $0.hasPrefix("NIO-ELT") || $0.hasPrefix("weft-") }.sorted()
  }

  /// Prevents new descriptors from being opened. Returns the previous limit.
  static func lowerDescriptorLimit() -> rlimit {
    var limit = rlimit()
    _ = unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    var lowered = limit
    // Set the limit to the lowest free descriptor.
    let free = dup(0)
    close(free)
    lowered.rlim_cur = rlim_t(free)
    _ = unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &lowered)
    return limit
  }

  static func restoreDescriptorLimit(_ limit: rlimit) {
    var limit = limit
    _ = unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
  }
}

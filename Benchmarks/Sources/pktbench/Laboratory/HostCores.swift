// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Posix

/// The cores of two hosts that share this machine. Both have the same number.
struct HostCores: Equatable, Sendable {
  /// Where a core is. The threads of one physical core have the same place.
  typealias Place = (package: Int, core: Int)

  /// For each host, its physical cores before their further threads.
  private(set) var byHost: [[Int]]

  var count: Int { byHost[0].count }

  /// The lowest core of each host, which a daemon with default settings leaves to others.
  var lowest: BenchmarkCores {
    BenchmarkCores(generator: byHost[0].min() ?? 0, worker: byHost[1].min() ?? 0)
  }

  /// One core for each host.
  init(_ cores: BenchmarkCores) { byHost = [[cores.generator], [cores.worker]] }

  /// Keeps packages and physical cores together, so that the hosts do not slow each other down.
  init(halving cores: [Int], place: (Int) -> Place) {
    let sorted: [(number: Int, place: Place)] = cores.map { ($0, place($0)) }.sorted { $0.1 < $1.1 }
    let count: Int = cores.count / 2
    byHost = [sorted[..<count], sorted[count..<2 * count]].map { half in
      let ranked: [(thread: Int, number: Int)] = half.indices.map { index in
        (half[..<index].count { $0.place == half[index].place }, half[index].number)
      }
      return ranked.sorted { $0 < $1 }.map { $0.number }
    }
  }

  /// Divides the cores that this process may use.
  static func halves() throws -> HostCores {
    let cores: [Int] = try SystemInfo().cores
    guard cores.count >= 4 else { return HostCores(try BenchmarkCores.available()) }
    return HostCores(halving: cores) { core in
      func number(_ name: String) -> Int? {
        Files.text("/sys/devices/system/cpu/cpu\(core)/topology/\(name)", limit: 4096)
          .flatMap { Int($0.prefix { $0.isNumber }) }
      }
      return (number("physical_package_id") ?? 0, number("thread_siblings_list") ?? core)
    }
  }

  /// Returns the first `count` cores of each host.
  func prefix(_ count: Int) -> HostCores {
    var fewer: HostCores = self
    fewer.byHost = byHost.map { Array($0.prefix(count)) }
    return fewer
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork

/// Notices that the kernel refuses neighbour entries, so that containers cannot reach new partners.
struct NeighbourTableWatch {
  /// How many samples an overflow is reported for.
  private static let sampleCountMax: Int = 10

  private var samples: [[NeighbourTableUsage]] = []

  /// Call once a minute.
  mutating func record(_ tables: [NeighbourTableUsage]) {
    samples = samples.suffix(Self.sampleCountMax - 1) + [tables]
  }

  func problems(_ current: [NeighbourTableUsage]) -> [String] {
    zip(samples.first ?? [], current).filter { $0.overflowCount < $1.overflowCount }.map {
      _, table in
      "the kernel's neighbour table, which all containers share, has overflowed, so packets to new "
        + "addresses were dropped: run 'sysctl \(table.setting)="
        + "\(max(16_384, table.entryCount * 4))', and keep that setting in /etc/sysctl.d"
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

/// The limit that control groups of either version put on this process's processor time.
enum CPUQuota {
  /// Returns the lowest limit of the process's group and its ancestors; nil if there is none.
  static func cores(reading read: (_ path: String) -> String?) -> Double? {
    var limits: [Double] = []
    for line in read("/proc/self/cgroup")?.split(separator: "\n") ?? [] {
      let fields: [Substring] = line.split(
        separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
      guard fields.count == 3, fields[1].isEmpty || fields[1].split(separator: ",").contains("cpu")
      else { continue }
      let (root, files): (Substring, [String]) =
        fields[1].isEmpty
        ? ("/sys/fs/cgroup", ["cpu.max"])
        : ("/sys/fs/cgroup/cpu", ["cpu.cfs_quota_us", "cpu.cfs_period_us"])
      let path: [Substring] = [root] + fields[2].split(separator: "/")
      for depth in 1...path.count {
        let folder: String = path[..<depth].joined(separator: "/")
        // Without a limit, the quota is "max" or -1.
        let numbers: [UInt64] = files.compactMap { read("\(folder)/\($0)") }
          .flatMap { $0.split(whereSeparator: \.isWhitespace) }.compactMap { UInt64($0) }
        if numbers.count == 2 { limits.append(Double(numbers[0]) / Double(numbers[1])) }
      }
    }
    return limits.min()
  }
}

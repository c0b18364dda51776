// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Node

@Suite struct CPUQuotaTests {
  @Test func theLowestLimitOfAnyAncestorCounts() {
    var files = [
      "/proc/self/cgroup": "3:cpuset:/x\n2:cpu,cpuacct:/old\n0::/pods/weft\n",
      "/sys/fs/cgroup/pods/weft/cpu.max": "max 100000\n",
      "/sys/fs/cgroup/cpu/old/cpu.cfs_quota_us": "-1\n",
      "/sys/fs/cgroup/cpu/old/cpu.cfs_period_us": "100000\n",
    ]
    #expect(CPUQuota.cores { files[$0] } == nil)
    files["/sys/fs/cgroup/pods/cpu.max"] = "150000 100000\n"
    #expect(CPUQuota.cores { files[$0] } == 1.5)
    files["/sys/fs/cgroup/cpu/old/cpu.cfs_quota_us"] = "25000\n"
    #expect(CPUQuota.cores { files[$0] } == 0.25)
  }
}

// SPDX-License-Identifier: Apache-2.0

import Policy
import PolicyRules

extension PolicyCompiler {
  init(
    policies: [NetworkPolicy], workloads: [Workload], namespaces: [String: [String: String]] = [:]
  ) {
    self.init(policies: policies, workloadIndex: WorkloadIndex(workloads, namespaces: namespaces))
  }
}

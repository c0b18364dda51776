// SPDX-License-Identifier: Apache-2.0

import Policy

/// Size limits for a host's compiled policies, with entries as in `RuleGroup.entryCount`. Policies
/// only allow traffic, so omitting rules fails closed.
package struct RuleLimits: Sendable {
  /// The maximum number of rules per workload and direction.
  package var ruleCountMax: Int = NetworkPolicy.ruleCountMax
  /// The maximum number of rules, address ranges and port ranges per policy and direction.
  package var policyEntryCountMax: Int = 1 << 18
  /// The maximum number of entries across all policies that select local workloads.
  package var entryCountMax: Int = 1 << 20

  package init() {}
}

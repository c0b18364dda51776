// SPDX-License-Identifier: Apache-2.0

package import APICore

/// The outcome for a set of claims: each is granted unless it is listed here.
package struct ClaimPlan: Equatable, Sendable {
  /// One for each losing claim, in order of precedence.
  package private(set) var conflicts: [ClaimConflict] = []
  /// The resources that each owner must not use.
  package private(set) var denied: [ClaimOwner: Set<ClaimedResource>] = [:]

  package init() {}

  /// Decides all conflicts. The order of `claims` does not matter, so hosts with the same claims
  /// agree without a protocol. `requested` claims rank after all others.
  package static func resolve(_ claims: some Sequence<Claim>, requested: [Claim] = []) -> ClaimPlan
  {
    var (plan, active) = (ClaimPlan(), ClaimIndex())
    let existing: [Claim] = claims.sorted()
    for (index, claim) in (existing + requested).enumerated() {
      let lost: [ClaimConflict] = active.rivals(of: claim, isRequest: index >= existing.count).map {
        ClaimConflict(loser: claim, winner: $0)
      }
      if let denial = lost.first(where: \.isDenial) {
        plan.conflicts.append(denial)
        plan.denied[claim.owner, default: []].insert(claim.resource)
      } else {
        plan.conflicts += lost.prefix(1)
        if !lost.contains(where: \.isRedundant) { active.insert(claim) }
      }
    }
    return plan
  }

  package func denies(_ resource: ClaimedResource, to owner: ClaimOwner) -> Bool {
    denied[owner]?.contains(resource) == true
  }

  package var problems: [Problem] {
    Set(conflicts.filter { !$0.isWithinGroup }.map(\.reason)).sorted().prefix(16)
      .coded(.serviceConflict)
  }
}

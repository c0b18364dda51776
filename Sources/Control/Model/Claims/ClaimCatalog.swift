// SPDX-License-Identifier: Apache-2.0

/// The current claims of all owners.
///
/// Only claims that overlap another are resolved again, so the cost of a change does not depend on
/// the number of services.
package struct ClaimCatalog {
  private var claims: [ClaimOwner.Kind: [String: Set<Claim>]] = [:]
  private var index = ClaimIndex()
  /// Includes all claims that have a rival.
  private var contested: Set<Claim> = []
  /// Nil after `contested` has changed.
  private var resolved: ClaimPlan?

  package init() {}

  /// Replaces an owner's claims. An owner that has ended has none.
  package mutating func set(_ wanted: [Claim], of owner: ClaimOwner) {
    let (old, new): (Set<Claim>, Set<Claim>) = (claims[owner.kind]?[owner.name] ?? [], Set(wanted))
    guard old != new else { return }
    claims[owner.kind, default: [:]][owner.name] = new.isEmpty ? nil : new
    for claim in old.subtracting(new) {
      index.remove(claim)
      if contested.remove(claim) != nil { resolved = nil }
    }
    for claim in new.subtracting(old) {
      defer { index.insert(claim) }
      // Otherwise the rivals are known, and listing them for each claim would take quadratic time.
      if !index.isContested(claim.resource) {
        let rivals: [Claim] = index.rivals(of: claim)
        guard !rivals.isEmpty else { continue }
        contested.formUnion(rivals)
      }
      contested.insert(claim)
      resolved = nil
    }
  }

  /// Replaces the claims of all owners of a kind.
  package mutating func set(_ wanted: [Claim], ofAll kind: ClaimOwner.Kind) {
    let byName: [String: [Claim]] = Dictionary(grouping: wanted, by: \.owner.name)
    for name in Set(claims[kind, default: [:]].keys).union(byName.keys) {
      set(byName[name] ?? [], of: ClaimOwner(kind, name))
    }
  }

  package mutating func plan() -> ClaimPlan {
    let plan: ClaimPlan = resolved ?? .resolve(contested)
    resolved = plan
    return plan
  }

  /// Returns why a request must be refused. A request never displaces a claim, whatever its
  /// precedence, but may repeat the claims that its owner has.
  package func obstacle(to requested: [Claim]) -> ClaimConflict? {
    let new: [Claim] = requested.filter { claim in
      claims[claim.owner.kind]?[claim.owner.name]?.contains { $0.resource == claim.resource }
        != true
    }
    let rivals: [Claim] = new.flatMap { index.rivals(of: $0, isRequest: true) }
    return ClaimPlan.resolve(contested.union(rivals), requested: new).conflicts
      .first { new.contains($0.loser) }
  }
}

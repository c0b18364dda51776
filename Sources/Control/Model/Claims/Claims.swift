// SPDX-License-Identifier: Apache-2.0

// Decides who has a name, an address or a port; see docs/internals/decisions/058-claims.md.
//
// A `Claim` says which `ClaimedResource` an owner wants. `ClaimPlan.resolve` decides among claims,
// and `ClaimCatalog` keeps that plan current while owners come and go.

/// One owner's demand for a name, address or port. In a conflict, the claim that sorts first wins.
package struct Claim: Hashable, Sendable {
  package let resource: ClaimedResource
  package let owner: ClaimOwner
  /// Orders the owners of one kind before their names do, such as a creation time.
  let seniority: Int
  /// Owners of one group are interchangeable, so a conflict among them is no problem.
  let group: String?
  /// Replaces the usual message for a request that loses to this claim.
  let refusal: String?

  package init(
    _ resource: ClaimedResource, of owner: ClaimOwner, seniority: Int = 0, group: String? = nil,
    refusal: String? = nil
  ) {
    (self.resource, self.owner, self.seniority) = (resource, owner, seniority)
    (self.group, self.refusal) = (group, refusal)
  }
}

extension Claim: Comparable {
  package static func < (left: Claim, right: Claim) -> Bool {
    guard left.rank == right.rank else { return left.rank < right.rank }
    return left.resource.description < right.resource.description
  }

  private var rank: (Int, Int, String) {
    switch resource {
    case .address, .virtualPort: (owner.kind.addressPrecedence, 0, owner.name)
    case .name, .networkName, .hostPorts: (owner.kind.precedence, seniority, owner.name)
    }
  }
}

/// A service, export, import or container. Its claims end when it does.
package struct ClaimOwner: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// What it means for the loser that such an owner wins a port of the host.
  package enum PortHold: Sendable {
    /// The loser gets the connections that the winner's rules, which come first, do not take.
    case shadowing
    /// The loser is denied the port, unless it wants addresses that the winner does not.
    case covering
    /// Like `covering`, but two such owners never divide the host's addresses between them.
    case exclusive
  }

  /// The owners of one source.
  package struct Kind: Hashable, Sendable {
    /// Unique among kinds. The lower number wins.
    let precedence: Int
    /// Likewise for a virtual IP and its ports. Among equals, the lower name wins.
    let addressPrecedence: Int
    /// Precedes an owner's name in messages.
    package let noun: String
    let portHold: PortHold

    package init(
      precedence: Int, addressPrecedence: Int = .max, noun: String, portHold: PortHold = .shadowing
    ) {
      (self.precedence, self.addressPrecedence) = (precedence, addressPrecedence)
      (self.noun, self.portHold) = (noun, portHold)
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(precedence) }
  }

  package let kind: Kind
  package let name: String

  package init(_ kind: Kind, _ name: String) { (self.kind, self.name) = (kind, name) }

  package var description: String { "the \(kind.noun) \(name)" }

  package static func < (left: ClaimOwner, right: ClaimOwner) -> Bool {
    (left.kind.precedence, left.name) < (right.kind.precedence, right.name)
  }
}

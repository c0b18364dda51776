// SPDX-License-Identifier: Apache-2.0

package import Claims

/// A component whose services want names, addresses or ports.
///
/// After a change, the source sends `Message.claimsChanged`. The dispatcher then calls these
/// members of all sources, in this order and without another message in between.
package protocol ClaimSource: Component {
  func updateClaims(in catalog: inout ClaimCatalog)
  /// Puts into effect what the plan does not deny.
  func apply(_ plan: ClaimPlan, _ outbox: inout EventOutbox)
  var hostAddressClaims: [HostAddressClaim] { get }
}

// SPDX-License-Identifier: Apache-2.0

package import Flows
package import Inet
package import Mesh
package import Policy
package import Reports

/// The daemon as the API's servers see it: its routes, and the operations on which the
/// Weave-compatible API, the metrics and the Docker plugin are built.
///
/// A new request needs an entry in `routes`, not a new requirement.
package protocol ControlService: Sendable {
  /// The handlers of Weft's own requests, in the order in which a 404 response lists their paths.
  static var routes: [APIRoute<Self>] { get }

  /// Takes the request's addresses away, or all of them; the interface goes with the last one.
  ///
  /// Returns one report per attachment that changed, with the addresses that were taken away.
  func detach(_ request: DetachRequest) async throws(ServiceError) -> [AttachmentReport]

  /// All containers on the overlay.
  func attachments() async -> [AttachmentReport]

  /// The whole daemon at this moment.
  func status() async -> StatusReport

  /// Every learned MAC address.
  func macs() async -> [MACReport]

  /// The mesh at this moment; nil if there is none.
  func meshReport() async -> MeshReport?

  /// How frames of each peer are encrypted with whom encrypted ones are exchanged.
  func security() async -> [PeerName: EncryptionReport]

  /// Is connected to the request's peers from now on.
  ///
  /// The request has passed `check()`; `notFound` if there is no mesh.
  func connect(_ request: ConnectRequest) async throws(ServiceError)

  /// Dials the request's peers no more; what is connected stays so.
  ///
  /// The request has passed `check()`; `notFound` if there is no mesh.
  func forget(_ request: ForgetRequest) async throws(ServiceError)

  // MARK: Addresses

  // Each of these is refused as `notFound` if this host gives out no addresses, with the reason.

  /// How addresses are given out; nil without a mesh, or if the configuration wants none.
  func allocation() async -> AllocationReport?

  /// Who has which addresses on this host, in the order of holders.
  func holders() async -> [AddressOwnerReport]

  /// What one holder has.
  func addresses(of holder: String) async -> [IPv4Prefix]

  /// Gives a holder an address of a subnet, of the default one if that is nil; the one that it has
  /// there, if it has one.
  ///
  /// Waits for as long as it takes. A task that is cancelled leaves nothing behind.
  func allocate(
    _ subnet: IPv4Prefix?, for holder: String
  ) async throws(ServiceError) -> IPv4Prefix

  /// Has an address be a holder's, who may use it already; outside of the range it is only noted.
  func claim(_ address: IPv4Prefix, for holder: String) async throws(ServiceError)

  /// Takes an address back, or all of a holder's; returns which.
  func release(
    _ address: IPv4Address?, of holder: String
  ) async throws(ServiceError) -> [IPv4Prefix]

  /// Returns once the range is divided among hosts.
  func prime() async throws(ServiceError)

  /// Takes over the addresses of a host that is gone for good, by its name or nickname.
  func takeOver(_ peer: String) async throws(ServiceError) -> TakeoverReport

  /// Hands all addresses of this host over to others and gives out no more; returns when they know,
  /// at least one of them. Nobody's: there is no other.
  ///
  /// If it `isForced`, containers are detached first.
  func leave(isForced: Bool) async throws(ServiceError) -> PeerReference?

  /// Gives the host itself addresses on the overlay, and a name for them if there is one; returns
  /// them, also those that it had.
  func expose(_ request: ExposeRequest) async throws(ServiceError) -> [IPv4Prefix]

  // MARK: Names

  // Each of these is refused as `notFound` if this host keeps no names.

  /// How names are served, without the names themselves; nil if none are kept.
  func namesOverview() async -> DNSStatusReport?

  /// All names, and if `withRemoved` those that were removed lately; nil if none are kept.
  func names(withRemoved: Bool) async -> DNSStatusReport?

  /// Gives a container, or a machine that is none, a name for some addresses; returns what it has.
  ///
  /// The request has passed `check()`; the name survives a crash when this returns.
  func addNames(_ request: NameRequest) async throws(ServiceError) -> [DNSEntryReport]

  /// Takes names from this host that fit all that the request says; returns their number.
  ///
  /// The request has passed `check()`, or says nothing.
  func removeNames(_ request: NameRequest) async throws(ServiceError) -> Int
}

/// The cluster-wide services, for the metrics and the live page.
package protocol ServiceReporting: Sendable {
  func balancedServices() async -> [BalancedServiceReport]
  func kubernetesServices() async -> [KubernetesServiceReport]
}

/// The recorded flows, for the metrics and the live page.
package protocol FlowMonitoringService: Sendable {
  /// Keeps flows recorded for `seconds` from now, and returns their summary.
  func flowSummary(_ query: FlowQuery, recordingFor seconds: UInt64) async -> FlowPage
  /// Totals over all recordings.
  func flowCounts() async -> FlowCounts
  /// Has the next reports of the mesh say which links of neighbours are silent.
  func requestSilentLinks() async
}

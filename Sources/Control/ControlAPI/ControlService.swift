// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Mesh
package import Reports

/// What the daemon does for the programs that talk to it.
package protocol ControlService: Sendable {
  /// Gives a container an interface with the request's addresses, or more addresses if it has one.
  ///
  /// The request has passed `validated()` once; the effect is durable when this returns.
  func attach(_ request: AttachRequest) async throws(ServiceError) -> AttachmentReport

  /// Takes the request's addresses away, or all of them; the interface goes with the last one.
  ///
  /// Returns one report per attachment that changed, with the addresses that were taken away.
  func detach(_ request: DetachRequest) async throws(ServiceError) -> [AttachmentReport]

  /// Attaches a container of Docker, now and after each of its starts.
  ///
  /// The request has passed `check()`; `notFound` if this host does not work with Docker.
  func attach(docker request: DockerAttachRequest) async throws(ServiceError) -> AttachmentReport

  /// Takes addresses from a container of Docker for good, or all of them.
  func detach(docker request: DockerAttachRequest) async throws(ServiceError) -> [AttachmentReport]

  /// All containers on the overlay.
  func attachments() async -> [AttachmentReport]

  /// The host itself as if it were a container; nil while it has no interface on the overlay.
  func hostAttachment() async -> AttachmentReport?

  /// The whole daemon at this moment.
  func status() async -> StatusReport

  /// Every learned MAC address.
  func macs() async -> [MACReport]

  /// The ways of the next frames; returns when it has as many as were asked for, when the time is
  /// over, or early when the task is cancelled.
  ///
  /// The request has passed `validated()` once. There is one trace at a time.
  func trace(_ request: TraceRequest) async throws(ServiceError) -> TraceReport

  /// The mesh at this moment; nil if there is none.
  func meshReport() async -> MeshReport?

  /// How frames of each peer are encrypted with whom encrypted ones are exchanged.
  func security() async -> [PeerName: SecurityReport]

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
  func holders() async -> [HolderReport]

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

  /// Takes addresses from the host itself, all if none is named; returns which.
  func hide(_ addresses: [IPv4Prefix]) async throws(ServiceError) -> [IPv4Prefix]

  // MARK: Services

  /// The ports of this host that lead elsewhere, by name.
  func services() async -> [ServiceReport]

  /// Has a port lead to a target; the request has passed `check()`.
  func add(_ request: ServiceRequest) async throws(ServiceError) -> ServiceReport

  /// Has new connections of a service go to another target.
  func bind(_ name: String, to target: ServiceTarget) async throws(ServiceError) -> ServiceReport

  /// Closes a service's port; returns what it was.
  func removeService(_ name: String) async throws(ServiceError) -> ServiceReport

  // MARK: Names

  // Each of these is refused as `notFound` if this host keeps no names.

  /// How names are served, without the names themselves; nil if none are kept.
  func namesOverview() async -> NamesReport?

  /// All names, and if `withRemoved` those that were removed lately; nil if none are kept.
  func names(withRemoved: Bool) async -> NamesReport?

  /// Gives a container, or a machine that is none, a name for some addresses; returns what it has.
  ///
  /// The request has passed `check()`; the name survives a crash when this returns.
  func addNames(_ request: NameRequest) async throws(ServiceError) -> [NameReport]

  /// Takes names from this host that fit all that the request says; returns their number.
  ///
  /// The request has passed `check()`, or says nothing.
  func removeNames(_ request: NameRequest) async throws(ServiceError) -> Int

  /// Chooses how a name is balanced on all hosts.
  ///
  /// The request has passed `check()`.
  func balance(_ request: BalanceRequest) async throws(ServiceError)

  /// The addresses of a name, or the name of an address; empty if there is none.
  func lookUp(_ text: String) async throws(ServiceError) -> [String]
}

/// Why the daemon did not do what it was asked.
package struct ServiceError: Error, Equatable, Sendable {
  /// What sort of refusal it is; each has one HTTP status.
  package enum Kind: Int, Sendable, CaseIterable {
    /// The request can never succeed as it is.
    case invalidRequest = 400
    /// The namespace, interface or address is not there.
    case notFound = 404
    /// Something else holds what the request asks for.
    case conflict = 409
    /// The kernel refused, or something broke.
    case failed = 500
    /// The daemon is starting, stopping or has lost its underlay; a later try may succeed.
    case unavailable = 503
  }

  /// What sort of refusal it is.
  package let kind: Kind
  /// What went wrong, as one sentence without a full stop.
  package let message: String
  /// The JSON key at fault, if it is one.
  package let field: String?
  /// What would have been right, if the client could have given it.
  package let accepted: String?
  /// Whether all is done nevertheless, and only waits to be stored.
  package var isDone: Bool = false

  /// Describes a refusal.
  package init(_ kind: Kind, _ message: String, field: String? = nil, accepted: String? = nil) {
    self.kind = kind
    self.message = message
    self.field = field
    self.accepted = accepted
  }

  /// A mistake in a request as a refusal.
  package init(_ error: RequestError) {
    self.init(
      .invalidRequest, error.message, field: error.field, accepted: error.accepted)
  }

  /// The body that goes with the status.
  var report: ErrorReport {
    ErrorReport(error: message, field: field, accepted: accepted)
  }
}

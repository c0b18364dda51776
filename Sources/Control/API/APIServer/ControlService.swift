// SPDX-License-Identifier: Apache-2.0

package import DNSAPI
package import ForwardingAPI
package import HostAPI
package import IPAMAPI
package import Inet
package import Mesh
package import MeshAPI
package import StatusAPI

/// The daemon as the API's servers see it: its routes, and the operations on which the
/// Weave-compatible API, the metrics and the live page are built.
///
/// A new request needs a route in its feature's Handlers/, not a new requirement. The methods throw
/// `ServiceErrorConvertible` errors.
package protocol ControlService: Sendable {
  /// The handlers of Weft's own requests, in the order in which a 404 response lists their paths.
  static var routes: [APIRoute<Self>] { get }

  /// Shared by all servers of this service.
  var refusalCounter: RefusalCounter { get }

  func attachments() async -> [AttachmentReport]

  func status() async -> StatusReport

  func macs() async -> [MACReport]

  /// Nil if the mesh is disabled.
  func meshReport() async -> MeshReport?

  /// Returns the encryption state of each peer with an encrypted data path.
  func security() async -> [PeerName: EncryptionReport]

  /// Adds peers to connect to. The request must have passed `check()`. Throws `notFound` if the
  /// mesh is disabled.
  func connect(_ request: ConnectRequest) async throws

  /// Stops dialling the given peers but keeps existing connections. The request must have passed
  /// `check()`. Throws `notFound` if the mesh is disabled.
  func forget(_ request: ForgetRequest) async throws

  // MARK: Addresses

  // The throwing methods fail with `notFound` and the reason if IPAM is disabled on this host.

  /// Returns the IPAM status; nil if the mesh or IPAM is disabled.
  func allocation() async -> AllocationReport?

  /// Returns this host's address allocations, sorted by owner.
  func holders() async -> [AddressOwnerReport]

  func addresses(of holder: String) async -> [IPv4Prefix]

  /// Allocates an address from `subnet` (nil for the default), or returns the owner's existing
  /// address in that subnet.
  ///
  /// Waits without a timeout. Cancellation leaves no allocation behind.
  func allocate(
    _ subnet: IPv4Prefix?, for holder: String
  ) async throws -> IPv4Prefix

  /// Reserves a specific address, which the owner may already be using. An address outside the
  /// allocation range is only recorded.
  func claim(_ address: IPv4Prefix, for holder: String) async throws

  /// Releases one of the owner's addresses, or all if `address` is nil. Returns the released
  /// addresses.
  func release(
    _ address: IPv4Address?, of holder: String
  ) async throws -> [IPv4Prefix]

  /// Waits until the peers have agreed on the initial division of the allocation range.
  func prime() async throws

  /// Takes over the address ranges of a permanently removed peer, given by name or nickname.
  func takeOver(_ peer: String) async throws -> RangeTakeoverReport

  /// Transfers this host's address ranges to another peer and stops allocating. Waits until at
  /// least one peer knows, then returns the recipient, or nil if there is no other peer.
  ///
  /// `isForced` detaches all containers first.
  func leave(isForced: Bool) async throws -> PeerReference?

  /// Assigns overlay addresses and an optional DNS name to the host. The result includes addresses
  /// that were already assigned.
  func expose(_ request: ExposeHostRequest) async throws -> [IPv4Prefix]

  // MARK: DNS

  // The throwing methods fail with `notFound` if DNS is disabled on this host.

  /// Returns the DNS status without the records; nil if DNS is disabled.
  func namesOverview() async -> DNSStatusReport?

  /// Returns the DNS status with all records, including tombstones if `withRemoved`; nil if DNS is
  /// disabled.
  func names(withRemoved: Bool) async -> DNSStatusReport?

  /// Adds DNS records for a container or external host and returns its records once they are
  /// persisted. The request must have passed `check()`.
  func addNames(_ request: DNSRecordRequest) async throws -> [DNSEntryReport]

  /// Removes the local DNS records that match all fields of the request, and returns their count.
  /// The request must be empty or have passed `check()`.
  func removeNames(_ request: DNSRecordRequest) async throws -> Int
}

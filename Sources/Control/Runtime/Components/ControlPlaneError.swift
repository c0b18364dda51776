// SPDX-License-Identifier: Apache-2.0

package import APICore
package import DNS
package import Forwarding
package import HostNetwork
package import IPAM

/// A failed control plane request. The description tells the user how to fix it.
package enum ControlPlaneError: Error, Equatable, CustomStringConvertible {
  /// The configuration requires AF_XDP, but the underlay does not support it.
  case underlayUnfit(String)
  case request(RequestValidationError)
  /// The container or interface that the string describes is not attached.
  case notAttached(String)
  /// The request conflicts with how the container is attached. The string is the message.
  case alreadyAttached(String)
  /// The request conflicts with the current state (HTTP 409). The string is the message.
  case refused(RefusalCode, String)
  /// The address is already in use on the overlay. The string is the error message.
  case addressTaken(ARPClaim, String)
  /// IPAM is disabled, for the given reason.
  case noAllocation(String)
  /// The address allocator rejected the operation.
  case address(AddressError)
  /// Allocation did not complete. The string says what it was waiting for.
  case addressAwaited(String)
  /// A DNS name is invalid or exceeds a limit.
  case name(NameRegistryError)
  /// DNS is disabled.
  case noNames
  case noService(String)
  /// The policy does not exist or is managed by Kubernetes.
  case noPolicy(String)
  /// The firewall is disabled or not working, for the given reason.
  case noFirewall(String)
  /// The change was applied but could not be persisted.
  case notSaved(String)
  case host(HostNetworkError)
  case engine(EngineFailure)
  case tablesFull
  /// The mesh's sockets cannot be opened.
  case mesh(String)
  /// Another trace is running.
  case tracing
  case noMesh
  /// The host has no key, because it has not created or joined a cluster.
  case noMembership
  /// A wait timed out or was cancelled. The earlier steps of the request stay in effect.
  case gaveUp(waitingFor: String)
  /// An intent waits for what the string names.
  case pending(String)
  case stopping

  package var description: String {
    switch self {
    case .underlayUnfit(let reason):
      "the underlay cannot use AF_XDP: \(reason); set [underlay] interface to a physical or veth "
        + "interface, or mode to \"automatic\""
    case .request(let error): error.message
    case .notAttached(let what): "\(what) is not attached; `weft ps` lists what is"
    case .alreadyAttached(let what), .addressTaken(_, let what), .noAllocation(let what): what
    case .address(let error): error.description
    case .addressAwaited(let reason):
      "no address yet: \(reason); see `weft status ipam`"
    case .name(let error): error.description
    case .noMembership:
      "this host has no key: create a cluster with `weft init`, or join one with `weft join`"
    case .noNames:
      "DNS names are disabled; they need a [mesh] section and a domain under [dns] in weftd's "
        + "configuration"
    case .noService(let name): "there is no service \(name); `weft service ls` lists them"
    case .noPolicy(let name): "no policy \(name) was applied by weft; `weft policy ls` lists them"
    case .noFirewall(let what), .refused(_, let what): what
    case .notSaved(let problem):
      "the change is applied but not stored yet, and would be lost if weftd stopped now: \(problem)"
    case .host(let error): error.description
    case .engine(let failure): failure.description
    case .tablesFull: "the forwarding tables are full; detach a container first"
    case .mesh(let problem):
      "cannot open the mesh sockets: \(problem); set [mesh] port to a free port, the same on every "
        + "host"
    case .tracing: "another trace is under way; wait until it ends, which takes a minute at most"
    case .noMesh:
      "this weftd has no mesh; add a [mesh] section to its configuration and restart it"
    case .gaveUp(let subject):
      "weftd stopped waiting for \(subject); see `weft status`, and repeat the request"
    case .pending(let subject): "waiting for \(subject)"
    case .stopping: "weftd is stopping"
    }
  }
}

extension ControlPlaneError: ServiceErrorConvertible {
  package var serviceError: ServiceError {
    if case .request(let request) = self { return ServiceError(request) }
    if case .name = self { return ServiceError(kind, description, code: code, field: "hostname") }
    var error = ServiceError(kind, description, code: code)
    if case .notSaved = self { error.isDone = true }
    return error
  }

  private var code: RefusalCode {
    switch self {
    case .refused(let code, _): code
    case .request, .host(.notANetworkNamespace), .host(.hostNamespace): .invalidRequest
    case .name: .nameRejected
    case .notAttached: .notAttached
    case .alreadyAttached: .alreadyAttached
    case .addressTaken, .host(.addressExists): .addressTaken
    case .host(.interfaceExists), .host(.socketInUse), .host(.notASocket): .nameTaken
    case .noService, .noPolicy, .host(.namespaceMissing): .notFound
    case .noAllocation, .noNames, .noFirewall, .noMesh, .noMembership: .featureDisabled
    case .address(let error): Self.code(of: error)
    case .addressAwaited: .addressPending
    case .notSaved: .notSaved
    case .tablesFull: .limitReached
    case .tracing, .pending: .busy
    case .gaveUp: .timedOut
    case .stopping: .stopping
    case .underlayUnfit, .host, .engine, .mesh: .failed
    }
  }

  private static func code(of error: AddressError) -> RefusalCode {
    switch error {
    case .malformed, .subnet, .ambiguousPeer: .invalidRequest
    case .unknownPeer: .notFound
    case .held, .owned: .addressTaken
    case .connected: .inUse
    case .hasLeft: .hostReset
    case .ephemeral: .conflict
    case .unreachable: .addressPending
    }
  }

  private var kind: ServiceError.Kind {
    switch self {
    case .notAttached, .noMesh, .noMembership, .noNames, .noService, .noPolicy, .noAllocation,
      .host(.namespaceMissing):
      .notFound
    case .refused, .tracing, .alreadyAttached, .addressTaken,
      .host(.interfaceExists), .host(.addressExists), .host(.socketInUse), .host(.notASocket):
      .conflict
    case .request, .name, .host(.notANetworkNamespace), .host(.hostNamespace): .invalidRequest
    case .notSaved, .noFirewall, .addressAwaited, .gaveUp, .pending, .stopping: .unavailable
    case .address(let address): Self.kind(of: address)
    default: .failed
    }
  }

  private static func kind(of error: AddressError) -> ServiceError.Kind {
    switch error {
    case .malformed, .subnet, .ambiguousPeer: .invalidRequest
    case .unknownPeer: .notFound
    case .held, .owned, .connected, .hasLeft, .ephemeral: .conflict
    case .unreachable: .unavailable
    }
  }
}

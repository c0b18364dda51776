// SPDX-License-Identifier: Apache-2.0

package import ControlPlane
import HostNetwork
import IPAM
package import Reports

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

/// An error that has an HTTP status and a message for the API's client.
package protocol ServiceErrorConvertible: Error {
  var serviceError: ServiceError { get }
}

extension ServiceError: ServiceErrorConvertible {
  package var serviceError: ServiceError { self }
}

extension RequestError: ServiceErrorConvertible {
  package var serviceError: ServiceError { ServiceError(self) }
}

extension ErrorReport: ServiceErrorConvertible {
  package var serviceError: ServiceError {
    ServiceError(.invalidRequest, error, field: field, accepted: accepted)
  }
}

extension ControlPlaneError: ServiceErrorConvertible {
  package var serviceError: ServiceError {
    var error: ServiceError = refusal
    if case .notSaved = self { error.isDone = true }
    return error
  }

  private var refusal: ServiceError {
    switch self {
    case .request(let request): ServiceError(request)
    case .notAttached: ServiceError(.notFound, description)
    case .noMesh: ServiceError(.notFound, description)
    case .tracing, .serviceInTheWay: ServiceError(.conflict, description)
    case .alreadyAttached, .addressTaken: ServiceError(.conflict, description)
    case .host(.interfaceExists), .host(.addressExists): ServiceError(.conflict, description)
    case .host(.socketInUse), .host(.notASocket): ServiceError(.conflict, description)
    case .host(.namespaceMissing): ServiceError(.notFound, description)
    case .host(.notANetworkNamespace), .host(.hostNamespace):
      ServiceError(.invalidRequest, description)
    case .name: ServiceError(.invalidRequest, description, field: "hostname")
    case .noNames, .noService, .noPolicy: ServiceError(.notFound, description)
    case .notSaved, .noFirewall: ServiceError(.unavailable, description)
    case .noAllocation: ServiceError(.notFound, description)
    case .address(let address): ServiceError(kind(of: address), description)
    case .addressAwaited: ServiceError(.unavailable, description)
    case .stopping: ServiceError(.unavailable, description)
    default: ServiceError(.failed, description)
    }
  }

  private func kind(of error: AddressError) -> ServiceError.Kind {
    switch error {
    case .malformed, .subnet, .ambiguousPeer: .invalidRequest
    case .unknownPeer: .notFound
    case .held, .owned, .connected, .hasLeft: .conflict
    case .unreachable: .unavailable
    }
  }
}

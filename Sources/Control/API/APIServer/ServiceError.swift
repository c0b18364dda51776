// SPDX-License-Identifier: Apache-2.0

package import APICore
import Components
import ControlPlane
import HostNetwork
import IPAM

/// An API request failure with its HTTP status.
package struct ServiceError: Error, Equatable, Sendable {
  /// The raw value is the HTTP status code.
  package enum Kind: Int, Sendable, CaseIterable {
    /// Retrying the same request cannot succeed.
    case invalidRequest = 400
    /// The namespace, interface or address does not exist.
    case notFound = 404
    /// The requested resource is already in use.
    case conflict = 409
    /// A kernel or internal error.
    case failed = 500
    /// The daemon is starting, stopping or has lost its underlay. A retry may succeed.
    case unavailable = 503
  }

  package let kind: Kind
  /// One sentence without a full stop.
  package let message: String
  /// The invalid JSON key, if any.
  package let field: String?
  /// A description of the valid values, if different input would help.
  package let accepted: String?
  /// Whether the change took effect but has not been persisted yet.
  package var isDone: Bool = false

  package init(_ kind: Kind, _ message: String, field: String? = nil, accepted: String? = nil) {
    self.kind = kind
    self.message = message
    self.field = field
    self.accepted = accepted
  }

  package init(_ error: RequestValidationError) {
    self.init(
      .invalidRequest, error.message, field: error.field, accepted: error.accepted)
  }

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

extension RequestValidationError: ServiceErrorConvertible {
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
    case .noMesh, .noMembership: ServiceError(.notFound, description)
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

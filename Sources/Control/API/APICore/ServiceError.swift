// SPDX-License-Identifier: Apache-2.0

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

    fileprivate var genericCode: RefusalCode {
      switch self {
      case .invalidRequest: .invalidRequest
      case .notFound: .notFound
      case .conflict: .conflict
      case .failed: .failed
      case .unavailable: .unavailable
      }
    }
  }

  package let kind: Kind
  package let code: RefusalCode
  /// One sentence without a full stop.
  package let message: String
  /// The invalid JSON key, if any.
  package let field: String?
  /// A description of the valid values, if different input would help.
  package let accepted: String?
  /// Whether the change took effect but has not been persisted yet.
  package var isDone: Bool = false

  /// Without a `code`, the error has the generic code of its kind.
  package init(
    _ kind: Kind, _ message: String, code: RefusalCode? = nil, field: String? = nil,
    accepted: String? = nil
  ) {
    self.kind = kind
    self.code = code ?? kind.genericCode
    self.message = message
    self.field = field
    self.accepted = accepted
  }

  /// Any error that is not `ServiceErrorConvertible` becomes `failed`.
  package init(_ error: any Error) {
    self = (error as? any ServiceErrorConvertible)?.serviceError ?? Self(.failed, "\(error)")
  }

  package var report: ErrorReport {
    ErrorReport(error: message, code: code, field: field, accepted: accepted)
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
  package var serviceError: ServiceError {
    ServiceError(.invalidRequest, message, field: field, accepted: accepted)
  }
}

extension ErrorReport: ServiceErrorConvertible {
  package var serviceError: ServiceError {
    ServiceError(.invalidRequest, error, code: code, field: field, accepted: accepted)
  }
}

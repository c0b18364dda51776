// SPDX-License-Identifier: Apache-2.0

/// A weft-kube error with a suggested fix.
struct KubeError: Error, Equatable, CustomStringConvertible {
  let description: String
  /// The HTTP status, for errors from the API server.
  let status: Int?
  /// The retry delay that the server requested.
  private(set) var retryAfter: Duration = .zero

  /// Caps `Retry-After`, so that one response cannot stop updates indefinitely.
  private static let retryAfterMax: Duration = .seconds(600)

  init(_ description: String, status: Int? = nil) {
    self.description = description
    self.status = status
  }

  init(missingNode name: String) {
    self.init("there is no node '\(name)': set WEFT_NODE_NAME from spec.nodeName")
  }

  /// Creates an error from an API server response.
  init(refusal status: Int, _ message: String?, retryAfter: Duration = .zero) {
    let advice =
      switch status {
      case 401: "; the token was rejected: delete this pod to get a new one"
      case 403: "; apply the roles of configs/kubernetes/weft.yaml"
      default: ""
      }
    let reason = message.map { ": \($0.prefix(500))" } ?? ""
    self.init("the API server returned \(status)\(reason)\(advice)", status: status)
    self.retryAfter = min(retryAfter, Self.retryAfterMax)
  }
}

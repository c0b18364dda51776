// SPDX-License-Identifier: Apache-2.0

/// Why something cannot be done, and what to do about it.
struct KubeError: Error, Equatable, CustomStringConvertible {
  let description: String
  /// The status of HTTP, if the API server has refused.
  let status: Int?
  /// For how long it does not want to be asked again.
  private(set) var retryAfter: Duration = .zero

  /// A server that asks for more is asked again after this, or one answer could end all changes.
  private static let retryAfterMax: Duration = .seconds(600)

  init(_ description: String, status: Int? = nil) {
    self.description = description
    self.status = status
  }

  /// What the API server says, with advice.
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

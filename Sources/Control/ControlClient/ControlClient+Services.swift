// SPDX-License-Identifier: Apache-2.0

package import Reports

/// Ports of the host that lead elsewhere.
extension ControlClient {
  /// Asks for all services of this host.
  package func services() throws(ControlClientError) -> [ServiceReport] {
    try send("GET", "/services")
  }

  /// Has a port lead to a target.
  package func add(_ request: ServiceRequest) throws(ControlClientError) -> ServiceReport {
    try send("POST", "/services", request)
  }

  /// Has new connections of a service go to another target.
  package func bind(
    _ name: String, to target: ServiceTarget
  ) throws(ControlClientError) -> ServiceReport {
    try send("PUT", "/services/\(FormParameters.encoded(name))", BindRequest(target: target))
  }

  /// Closes a service's port; returns what it was.
  package func removeService(_ name: String) throws(ControlClientError) -> ServiceReport {
    try send("DELETE", "/services/\(FormParameters.encoded(name))")
  }
}

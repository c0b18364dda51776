// SPDX-License-Identifier: Apache-2.0

package import Policy
package import Reports

/// Policies, labels and the services of all hosts.
extension ControlClient {
  /// Asks for all policies.
  package func policies() throws(ControlClientError) -> [PolicyReport] {
    try send("GET", "/policies")
  }

  /// Has policies hold on all hosts, in the place of those with their names.
  ///
  /// If they are `reportOnly` they refuse nothing.
  package func apply(
    _ policies: [NetworkPolicy], reportOnly: Bool = false
  ) throws(ControlClientError) -> [PolicyReport] {
    try send("POST", Self.policiesPath(reportOnly), policies)
  }

  /// Removes a policy, by `name` or `namespace/name`; returns what it was.
  package func removePolicy(
    _ name: String, reportOnly: Bool = false
  ) throws(ControlClientError) -> PolicyReport {
    let parts = name.split(separator: "/", maxSplits: 1).map { FormParameters.encoded(String($0)) }
    let namespace = parts.count == 2 ? parts[0] : NetworkPolicy.defaultNamespace
    return try send("DELETE", "\(Self.policiesPath(reportOnly))/\(namespace)/\(parts.last ?? "")")
  }

  /// A path of its own, which a daemon that would enforce them does not have.
  private static func policiesPath(_ isReportOnly: Bool) -> String {
    isReportOnly ? "/policies/report-only" : "/policies"
  }

  /// Asks what would become of a connection.
  package func test(_ question: PolicyQuestion) throws(ControlClientError) -> [PolicyAnswer] {
    try send("POST", "/policies/test", question)
  }

  /// Changes the labels of a container; returns all that it has.
  package func label(_ request: LabelRequest) throws(ControlClientError) -> [String: String] {
    try send("POST", "/labels", request)
  }

  /// Asks for the services of all hosts.
  package func balancedServices() throws(ControlClientError) -> [BalancedServiceReport] {
    try send("GET", "/cluster/services")
  }

  /// Asks for one of them.
  package func balancedService(_ name: String) throws(ControlClientError) -> BalancedServiceReport {
    try send("GET", "/cluster/services/\(FormParameters.encoded(name))")
  }

  /// Makes one, or replaces the one of its name.
  package func set(
    _ service: BalancedService, isNew: Bool
  ) throws(ControlClientError) -> BalancedServiceReport {
    try send(isNew ? "POST" : "PUT", "/cluster/services", service)
  }

  /// Removes one; returns what it was.
  package func removeBalanced(_ name: String) throws(ControlClientError) -> BalancedServiceReport {
    try send("DELETE", "/cluster/services/\(FormParameters.encoded(name))")
  }
}

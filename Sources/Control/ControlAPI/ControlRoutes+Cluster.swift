// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import HTTPTypes
import HummingbirdCore
import NIOCore
package import Policy
package import Reports

/// What a daemon does about policies, labels and the services of all hosts.
///
/// A change holds on this host and is durable when its call returns.
package protocol ClusterControl: Sendable {
  /// All policies, by name.
  func policies() async -> [PolicyReport]
  /// Has checked policies hold, all or none, in the place of those with their names.
  ///
  /// If they are `reportOnly` they refuse nothing.
  func apply(
    _ policies: [NetworkPolicy], reportOnly: Bool
  ) async throws(ServiceError) -> [PolicyReport]
  /// Removes a policy, by `namespace/name`; returns what it was.
  func removePolicy(_ name: String, reportOnly: Bool) async throws(ServiceError) -> PolicyReport
  /// What would become of a connection.
  func test(_ question: PolicyQuestion) async throws(ServiceError) -> [PolicyAnswer]
  /// Changes the labels of a container; returns all that it has.
  func label(_ request: LabelRequest) async throws(ServiceError) -> [String: String]
  /// All services, by name.
  func balancedServices() async -> [BalancedServiceReport]
  /// One of them.
  func balancedService(_ name: String) async throws(ServiceError) -> BalancedServiceReport
  /// Makes a checked service, or replaces the one of its name.
  func set(
    _ service: BalancedService, isNew: Bool
  ) async throws(ServiceError) -> BalancedServiceReport
  /// Removes a service; returns what it was.
  func removeBalanced(_ name: String) async throws(ServiceError) -> BalancedServiceReport
  /// Replaces what is known of Kubernetes.
  func set(_ state: ClusterState) async throws(ServiceError)
  /// Changes it, by a request of `length` bytes; false if that is about another revision.
  func apply(_ change: ClusterChange, length: Int) async throws(ServiceError) -> Bool
  /// Its Services, by name.
  func kubernetesServices() async -> [KubernetesServiceReport]
}

extension ControlRoutes {
  /// None for a service that is no `ClusterControl`.
  var clusterRoutes: [Route] {
    guard let control = service as? any ClusterControl else { return [] }
    return Self.policyRoutes(control) + Self.changeRoutes(control, isReportOnly: false)
      + Self.changeRoutes(control, isReportOnly: true) + Self.kubernetesRoutes(control)
      + Self.balancerRoutes(control)
  }

  private static func policyRoutes(_ control: any ClusterControl) -> [Route] {
    [
      Route(.get, "/policies") { _ in try await answer(control.policies()) },
      Route(.post, "/policies/test") { request in
        try await answer(control.test(body(of: request, as: PolicyQuestion.self)))
      },
      Route(.post, "/labels") { request in
        try await answer(control.label(body(of: request, as: LabelRequest.self)))
      },
    ]
  }

  private static func changeRoutes(_ control: any ClusterControl, isReportOnly: Bool) -> [Route] {
    let path: String = isReportOnly ? "/policies/report-only" : "/policies"
    return [
      long(.post, path, upTo: PolicyFile.lengthMax) { body in
        let policies: [NetworkPolicy]
        do throws(RequestError) { policies = try PolicyFile.read(body, name: "the body") } catch {
          throw ServiceError(error)
        }
        return try await answer(control.apply(policies, reportOnly: isReportOnly))
      },
      Route(.delete, "\(path)/{namespace}/{name}") { _, parts in
        try await answer(
          control.removePolicy(parts.joined(separator: "/"), reportOnly: isReportOnly))
      },
    ]
  }

  private static func kubernetesRoutes(_ control: any ClusterControl) -> [Route] {
    let accepted: String = "what weft-kube \(Version.text) sends"
    return [
      long(.put, "/kubernetes", upTo: ClusterState.lengthMax) { body in
        guard let state = try? JSONForm.decode(ClusterState.self, from: body) else {
          throw ServiceError(
            .invalidRequest, "the body is not the state of a cluster", accepted: accepted)
        }
        try check(state.check)
        try await control.set(state)
        return Response(status: .noContent)
      },
      long(.patch, "/kubernetes", upTo: ClusterState.lengthMax) { body in
        guard let change = try? JSONForm.decode(ClusterChange.self, from: body) else {
          throw ServiceError(
            .invalidRequest, "the body is not the change of a cluster", accepted: accepted)
        }
        try check(change.check)
        guard try await control.apply(change, length: body.count) else {
          throw ServiceError(
            .conflict, "weftd does not have that revision", accepted: "the whole state, by PUT")
        }
        return Response(status: .noContent)
      },
      Route(.get, "/kubernetes/services") { _ in try await answer(control.kubernetesServices()) },
    ]
  }

  private static func balancerRoutes(_ control: any ClusterControl) -> [Route] {
    let changes = [HTTPRequest.Method.post, .put].map { method in
      Route(method, "/cluster/services") { request in
        let order = try await body(of: request, as: BalancedService.self)
        try check(order.validate)
        return try await waiting { try await answer(control.set(order, isNew: method == .post)) }
      }
    }
    return changes + [
      Route(.get, "/cluster/services") { _ in try await answer(control.balancedServices()) },
      Route(.get, "/cluster/services/{name}") { _, parts in
        try await answer(control.balancedService(parts[0]))
      },
      Route(.delete, "/cluster/services/{name}") { _, parts in
        try await answer(control.removeBalanced(parts[0]))
      },
    ]
  }

  /// A route whose body may be longer than usual.
  private static func long(
    _ method: HTTPRequest.Method, _ path: String, upTo length: Int,
    answer: @escaping @Sendable (Data) async throws -> Response
  ) -> Route {
    var route = Route(method, path) { request in
      try await answer(Data(request.body.collect(upTo: length).readableBytesView))
    }
    route.bodyLengthMax = length
    return route
  }
}

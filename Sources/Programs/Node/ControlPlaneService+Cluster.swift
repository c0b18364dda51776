// SPDX-License-Identifier: Apache-2.0

internal import ControlAPI
internal import ControlPlane
import Policy
internal import Reports

extension ControlPlaneService: ClusterControl {
  func policies() async -> [PolicyReport] { await control.policyReports() }

  func apply(
    _ policies: [NetworkPolicy], reportOnly: Bool
  ) async throws(ServiceError) -> [PolicyReport] {
    do { return try await control.apply(policies, reportOnly: reportOnly) } catch {
      throw serviceError(error)
    }
  }

  func removePolicy(_ name: String, reportOnly: Bool) async throws(ServiceError) -> PolicyReport {
    do { return try await control.removePolicy(name, reportOnly: reportOnly) } catch {
      throw serviceError(error)
    }
  }

  func test(_ question: PolicyQuestion) async throws(ServiceError) -> [PolicyAnswer] {
    do { return try await control.test(question) } catch { throw serviceError(error) }
  }

  func label(_ request: LabelRequest) async throws(ServiceError) -> [String: String] {
    do { return try await control.label(request) } catch { throw serviceError(error) }
  }

  func introduce(_ namespaces: [String], labels: [String: String]) async {
    await control.introduce(namespaces, labels: labels)
  }

  func balancedServices() async -> [BalancedServiceReport] { await control.balancedServices() }

  func balancedService(_ name: String) async throws(ServiceError) -> BalancedServiceReport {
    do { return try await control.balancedService(name) } catch { throw serviceError(error) }
  }

  func set(
    _ service: BalancedService, isNew: Bool
  ) async throws(ServiceError) -> BalancedServiceReport {
    do { return try await control.set(service, isNew: isNew) } catch { throw serviceError(error) }
  }

  func removeBalanced(_ name: String) async throws(ServiceError) -> BalancedServiceReport {
    do { return try await control.removeBalanced(name) } catch { throw serviceError(error) }
  }

  func set(_ state: ClusterState) async throws(ServiceError) {
    do { try await control.set(state) } catch { throw serviceError(error) }
  }

  func apply(_ change: ClusterChange, length: Int) async throws(ServiceError) -> Bool {
    do { return try await control.apply(change, length: length) } catch {
      throw serviceError(error)
    }
  }

  func kubernetesServices() async -> [KubernetesServiceReport] {
    await control.kubernetesServices()
  }
}

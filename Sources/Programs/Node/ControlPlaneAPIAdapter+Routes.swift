// SPDX-License-Identifier: Apache-2.0

import APICore
package import APIServer
import ContainerRuntimeAPI
import ControlPlane
import DNSAPI
import DockerPlugin
import Flows
import ForwardingAPI
import FoundationEssentials
import HostAPI
import IPAMAPI
import KubernetesAPI
import MeshAPI
package import Observing
import Podman
import Policy
import ServiceAPI
import StatusAPI

// The handlers of Weft's own API requests. `$0` is the service and `$1` the validated input.
extension ControlPlaneAPIAdapter {
  static let routes: [APIRoute<Self>] =
    hostRoutes + membershipRoutes + clusterRoutes + flowRoutes + queryRoutes

  private static let hostRoutes: [APIRoute<Self>] = [
    .on(API.listAttachments) { service, _ in await service.attachments() },
    .on(API.listHostAttachments) { service, _ in
      await service.control.hostAttachment().map { [$0] } ?? []
    },
    .on(API.attach) { try await $0.control.attach($1) },
    .on(API.detach) { try await $0.control.detach($1) },
    .on(API.listMACs) { service, _ in await service.control.macReports() },
    .on(API.trace) { try await $0.control.trace($0.resolvingDockerNames(in: $1)) },
    .on(API.expose) {
      AddressOwnerReport(
        holder: AddressOwnerReport.host, addresses: try await $0.control.expose($1))
    },
    .on(API.hide) {
      AddressOwnerReport(
        holder: AddressOwnerReport.host, addresses: try await $0.control.hide($1.addresses))
    },
    .on(API.listNetworks) { service, _ in await service.control.networkReports() },
    .on(API.claimNetwork) { try await $0.control.claimNetwork($1) },
    .metrics,
    .on(API.addNames) { try await $0.addNames($1) },
    .on(API.removeNames) { NameRemovalReport(removed: try await $0.removeNames($1)) },
    .on(API.lookUp) { try await $0.control.lookUp($1) },
    .on(API.balance) { service, request in
      try await service.control.balance(request)
      return request
    },
    .on(API.attachDocker) { try await $0.watch().attach($1) },
    .on(API.detachDocker) { try await $0.watch().detach($1) },
    .on(API.drainDocker) { try await $0.watch().drain($1) },
    .on(API.applyPodmanLabels) { try await $0.podman.apply($1) },
    .on(API.listServices) { service, _ in await service.control.serviceReports() },
    .on(API.addService) { try await $0.control.add($1) },
    .on(API.bindService) { try await $0.control.bind($1.name, to: $1.target) },
    .on(API.removeService) { try await $0.control.removeService($1) },
  ]

  private static let membershipRoutes: [APIRoute<Self>] = [
    .on(API.listHosts) { service, _ in try await service.control.hostReports() },
    .on(API.listInvitations) { service, _ in try await service.control.invitationReports() },
    .on(API.roster) { service, _ in try await service.control.rosterReport() },
    .on(API.publishRecords) { try await $0.control.publish(records: Array($1.records)) },
  ]

  private static let clusterRoutes: [APIRoute<Self>] = [
    .on(API.listPolicies) { service, _ in await service.control.policyReports() },
    .on(API.testPolicies) {
      try await $0.resolvingDockerNames(in: $1).verdicts(control: $0.control, recorder: $0.recorder)
    },
    .on(API.label) { try await $0.control.label($0.resolvingDockerNames(in: $1)) },
    .on(API.applyPolicies) { try await $0.control.apply($1, reportOnly: false) },
    .on(API.removePolicy) { try await $0.control.removePolicy($1, reportOnly: false) },
    .on(API.applyReportOnlyPolicies) { try await $0.control.apply($1, reportOnly: true) },
    .on(API.removeReportOnlyPolicy) { try await $0.control.removePolicy($1, reportOnly: true) },
    .on(API.setClusterState) { try await $0.control.set($1) },
    .on(API.changeClusterState) { service, input in
      guard try await service.control.apply(input.change, length: input.length) else {
        throw ServiceError(
          .conflict, "weftd does not have that revision", accepted: "the whole state, by PUT")
      }
    },
    .on(API.listKubernetesServices) { service, _ in await service.control.kubernetesServices() },
    .on(API.addBalancedService) { try await $0.control.set($1, isNew: true) },
    .on(API.replaceBalancedService) { try await $0.control.set($1, isNew: false) },
    .on(API.listBalancedServices) { service, _ in await service.control.balancedServices() },
    .on(API.balancedService) { try await $0.control.balancedService($1) },
    .on(API.removeBalancedService) { try await $0.control.removeBalanced($1) },
  ]

  private static let flowRoutes: [APIRoute<Self>] = [
    .on(API.listFlows) { try await $0.recorder.page(FlowQuery($0.resolvingDockerNames(in: $1))) },
    .on(API.summarizeFlows) {
      try await $0.recorder.summary(FlowQuery($0.resolvingDockerNames(in: $1)))
    },
    .on(API.startRecording) { service, _ in
      try await service.recorder.sendQuery(forSeconds: FlowRecorder.onDemandSeconds)
    },
    .on(API.stopRecording) { service, _ in await service.recorder.cancelOnDemandRecording() },
    .on(API.diagnose) {
      try await ConnectivityDiagnosis(
        $0.resolvingDockerNames(in: $1), control: $0.control, recorder: $0.recorder)
    },
    .on(API.livePage) { service, _ in
      guard let access = service.pageAccess else {
        throw ServiceError(
          .notFound,
          "the web UI is disabled; add a [ui] section to weftd's configuration, usually "
            + "/etc/weft/weft.toml, and run `weft stop` and `weft launch`")
      }
      return access.report
    },
    .pageSnapshot,
    .on(API.startCapture) { try await $0.capturer.begin($0.resolvingDockerNames(in: $1)) },
    .on(API.capture) { try await $0.capturer.report(of: $1) },
    .on(API.stopCapture) { try await $0.capturer.stop($1) },
    .on(API.capturedFrames) { Data(try await $0.capturer.fetch($1.id, at: $1.offset)) },
  ]
}

extension FlowOrCaptureError: ServiceErrorConvertible {
  package var serviceError: ServiceError {
    switch self {
    case .control(let error): error.serviceError
    case .conflict(let message): ServiceError(.conflict, message)
    case .notFound(let message): ServiceError(.notFound, message)
    case .failed(let message): ServiceError(.failed, message)
    }
  }
}

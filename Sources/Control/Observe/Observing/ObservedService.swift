// SPDX-License-Identifier: Apache-2.0

package import APICore
package import APIServer
import Components
package import ControlPlane
import Flows
import FoundationEssentials
import Policy
package import Queries

/// The daemon as flows, captures, cluster queries, the metrics and the live page see it.
package protocol ObservedService: ControlService {
  var context: RequestContext { get }
  var recorder: FlowRecorder { get }
  var capturer: PacketCapturer { get }
  var queries: QueryExchange { get }
  /// Nil if the live page is disabled.
  var pageAccess: WebUIAccess? { get }
}

extension ObservedService {
  package var control: ControlPlane { context.control }

  package static var observingRoutes: [APIRoute<Self>] {
    [
      .metrics, .pageSnapshot,
      .on(API.query) {
        try await $0.control.requireFullMembers($1.hosts ?? [])
        return try await ClusterAnswer($0.ask($1)).splicedJSON()
      },
      .on(API.locate) { await $0.locate($1.name, for: $1.client) },
      .on(API.testPolicies) {
        try await $0.context.resolvingDockerNames(in: $1).verdicts(
          control: $0.control, recorder: $0.recorder)
      },
      .on(API.listFlows) {
        try await $0.recorder.page(FlowQuery($0.context.resolvingDockerNames(in: $1)))
      },
      .on(API.summarizeFlows) {
        try await $0.recorder.summary(FlowQuery($0.context.resolvingDockerNames(in: $1)))
      },
      .on(API.startRecording) { service, _ in
        try await service.recorder.sendQuery(forSeconds: FlowRecorder.onDemandSeconds)
      },
      .on(API.stopRecording) { service, _ in await service.recorder.cancelOnDemandRecording() },
      .on(API.diagnose) {
        try await ConnectivityDiagnosis(
          $0.context.resolvingDockerNames(in: $1), control: $0.control, recorder: $0.recorder)
      },
      .on(API.livePage) { service, _ in
        guard let access = service.pageAccess else {
          throw ServiceError(
            .notFound,
            "the web UI is disabled; add a [ui] section to weftd's configuration, usually "
              + "/etc/weft/weft.toml, and run `weft stop` and `weft start`")
        }
        return ["url": access.url]
      },
      .on(API.startCapture) {
        try await $0.capturer.begin($0.context.resolvingDockerNames(in: $1))
      },
      .on(API.capture) { try await $0.capturer.report(of: $1) },
      .on(API.stopCapture) { try await $0.capturer.stop($1) },
      .on(API.capturedFrames) { Data(try await $0.capturer.fetch($1.id, at: $1.offset)) },
    ]
  }
}

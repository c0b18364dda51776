// SPDX-License-Identifier: Apache-2.0

import APICore
package import Components
package import ControlPlane
package import Flows
import MeshAPI
package import Policy

extension ConnectivityDiagnosis {
  /// Diagnoses a connection, and starts flow recording so that a later diagnosis can see traffic.
  package init(
    _ question: PolicyTestRequest, control: ControlPlane, recorder: FlowRecorder
  ) async throws(ControlPlaneError) {
    let (transport, port): (UInt8, UInt16)
    do { (transport, port) = try question.numbers() } catch { throw .request(error) }
    let wasRecording: Bool = await recorder.emptyPage.recordingSeconds != nil
    _ = try? await recorder.sendQuery(forSeconds: FlowRecorder.onDemandSeconds)
    var tracer = try await ConnectionTracer(
      control: control, recorder: recorder, transport: transport)
    do throws(ControlPlaneError) {
      try await tracer.trace(from: question.from, to: question.to, port: port)
    } catch {
      guard case .request(let mistake) = error else { throw error }
      self = tracer.diagnosis
      if !hasProblem { record(unanswerable: mistake.message, connections: tracer.connections) }
      for host in tracer.labels.limitedHosts
      where host.local || [question.from, question.to].contains(host.nickname) {
        add(.note, "host", host.scope)
      }
      return
    }
    self = tracer.diagnosis
    if tracer.usesOverlay == false, tracer.flows.isEmpty {
      add(.note, "traffic", "outside the overlay, only refusals by a policy are recorded")
      return
    }
    record(latest: tracer.flows, wasRecording: wasRecording, listening: tracer.listening) {
      tracer.labels.distinctName(of: $0) ?? $0.title
    }
  }
}

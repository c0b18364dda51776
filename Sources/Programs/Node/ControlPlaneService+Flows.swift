// SPDX-License-Identifier: Apache-2.0

internal import ControlAPI
internal import ControlPlane
internal import Flows
internal import Observing
import Policy

extension ControlPlaneService: FlowControl {
  func flows(_ query: FlowQuery) async -> FlowPage { await recorder.page(query) }

  func flowSummary(_ query: FlowQuery) async -> FlowPage { await recorder.summary(query) }

  func recordFlows(forSeconds seconds: UInt64?) async throws(ServiceError) -> FlowPage {
    do { return try await recorder.ask(forSeconds: seconds ?? FlowRecorder.askedSeconds) } catch {
      throw serviceError(observing: error)
    }
  }

  func stopRecordingFlows() async -> FlowPage { await recorder.stopAsking() }

  func flowCounts() async -> FlowCounts { await recorder.counts }

  func askForSilentLinks() async { await control.askForSilentLinks() }

  func diagnose(_ question: PolicyQuestion) async throws(ServiceError) -> Diagnosis {
    do { return try await Diagnosis(question, control: control, recorder: recorder) } catch {
      throw serviceError(observing: error)
    }
  }

  func beginCapture(_ request: CaptureRequest) async throws(ServiceError) -> CaptureReport {
    do { return try await capturer.begin(request) } catch { throw serviceError(observing: error) }
  }

  func capture(_ id: String) async throws(ServiceError) -> CaptureReport {
    do { return try await capturer.report(of: id) } catch { throw serviceError(observing: error) }
  }

  func capturedBytes(_ id: String) async throws(ServiceError) -> [UInt8] {
    do { return try await capturer.fetch(id) } catch { throw serviceError(observing: error) }
  }

  func stopCapture(_ id: String) async throws(ServiceError) -> CaptureReport {
    do { return try await capturer.stop(id) } catch { throw serviceError(observing: error) }
  }

  private func serviceError(observing error: ObservingError) -> ServiceError {
    switch error {
    case .control(let refusal): serviceError(refusal)
    case .conflict(let sentence): ServiceError(.conflict, sentence)
    case .notFound(let sentence): ServiceError(.notFound, sentence)
    case .failed(let sentence): ServiceError(.failed, sentence)
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

import ControlClient
import Flows
import FoundationEssentials
import Policy
import Reports

// The requests about connections and frames, which no other program makes.
extension ControlClient {
  func flows(
    _ conditions: [(name: String, value: String)], asSummary isSummary: Bool = false
  ) throws(ControlClientError) -> FlowPage {
    try send("GET", "/flows\(isSummary ? "/summary" : "")?\(FormParameters(conditions).encoded)")
  }

  func setRecordingFlows(_ isWanted: Bool) throws(ControlClientError) -> FlowPage {
    try send(isWanted ? "PUT" : "DELETE", "/flows/recording")
  }

  func diagnose(_ question: PolicyQuestion) throws(ControlClientError) -> Diagnosis {
    try send("POST", "/diagnosis", question)
  }

  /// Where the live page is, under the key `url`.
  func page() throws(ControlClientError) -> [String: String] { try send("GET", "/ui") }

  func begin(_ request: CaptureRequest) throws(ControlClientError) -> CaptureReport {
    try send("POST", "/captures", request)
  }

  func progress(of capture: CaptureReport) throws(ControlClientError) -> CaptureReport {
    try send("GET", Self.path(of: capture))
  }

  func bytes(of capture: CaptureReport) throws(ControlClientError) -> Data {
    try fetch("GET", Self.path(of: capture) + "/frames", accepting: "application/x-pcapng")
  }

  func stop(_ capture: CaptureReport) throws(ControlClientError) -> CaptureReport {
    try send("DELETE", Self.path(of: capture))
  }

  private static func path(of capture: CaptureReport) -> String {
    "/captures/\(FormParameters.encoded(capture.id))"
  }
}

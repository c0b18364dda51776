// SPDX-License-Identifier: Apache-2.0

import APICore
package import Components
package import ControlPlane
import Inet
package import Policy

extension PolicyTestRequest {
  /// Evaluates the policies, also behind a forwarded port of this host or a secondary interface.
  package func verdicts(
    control: ControlPlane, recorder: FlowRecorder
  ) async throws(ControlPlaneError) -> [PolicyTestResult] {
    let direct: [PolicyTestResult] = try await control.test(self)
    guard let address = UnderlayAddress(to), let (transport, port) = try? numbers() else {
      return direct
    }
    let local: LocalNetwork = await control.localNetwork()
    guard local.route(from: nil, to: address) == .local || local.isSecondary(address) else {
      return direct
    }
    var tracer = try await ConnectionTracer(
      control: control, recorder: recorder, transport: transport)
    tracer.targetCountMax = .max
    try await tracer.trace(from: from, to: to, port: port)
    guard !tracer.lacksClientAddress else {
      throw .request(
        RequestValidationError(
          "that client reaches a forwarded port with an address of its host", field: "from",
          accepted: "the address of the client's host"))
    }
    return tracer.verdicts.allSatisfy(direct.contains) ? direct : tracer.verdicts
  }
}

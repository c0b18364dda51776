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
    var direct: [PolicyTestResult] = try await control.test(self)
    guard let (transport, port) = try? numbers() else { return direct }
    if await !control.limitedHostReports.isEmpty {
      let labels: FlowDisplayNames = await control.flowLabels()
      direct = direct.map { labels.applyingGrants(to: $0, transport: transport) }
    }
    let local: LocalNetwork = await control.localNetwork()
    let resolved: [UnderlayAddress] = direct.filter { $0.toDomain != nil }
      .map { UnderlayAddress($0.to.address) }.filter { !$0.isAny }
    let isIndirect: Bool =
      if let address = UnderlayAddress(to) ?? resolved.first {
        local.route(from: nil, to: address) == .local || local.isSecondary(address)
      } else {
        direct.prefix(8).contains { local.bridgeAddress(of: $0.to.address, for: $0.from) != nil }
      }
    guard isIndirect else { return direct }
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

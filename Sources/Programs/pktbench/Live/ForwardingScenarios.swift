// SPDX-License-Identifier: Apache-2.0

/// From a container's veth through the table and VXLAN onto the wire, beside the kernel's VXLAN.
enum EncapScenario: Scenario {
  static let description: ScenarioDescription = {
    var description = ScenarioDescription.live(
      .encap, abstract: "From a container's veth into VXLAN on the wire, as fast as it goes.",
      method: """
        A container sends to stations behind one VXLAN endpoint. The competitor is a bridge with a \
        VXLAN device.

        With --encrypted, ours sends the VXLAN in ESP with AES-256-GCM, as to a peer with a \
        password, and the measure is "encap.encrypted". "vxlan" is then our own VXLAN in clear; \
        the kernel's is in clear, too. The far end opens the ESP packet of each flow before it is \
        compared.
        """,
      competitor: "kernel-vxlan")
    description.competitorsOfEncrypted = ["vxlan"]
    return description
  }()

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [Measure] {
    try Way.encap.measures(plan, in: run)
  }
}

/// From the wire out of VXLAN through the table onto a container's veth, beside the kernel's VXLAN.
enum DecapScenario: Scenario {
  static let description = ScenarioDescription.live(
    .decap, abstract: "From the wire out of VXLAN onto a container's veth, as fast as it goes.",
    method: "A VXLAN endpoint sends to stations behind one container's veth; --size is that of "
      + "the inner frame. The competitor is a VXLAN device with a bridge.",
    competitor: "kernel-vxlan")

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [Measure] {
    try Way.decap.measures(plan, in: run)
  }
}

/// From one container's veth through the table onto another's, beside the kernel's bridge.
enum BridgeScenario: Scenario {
  static let description = ScenarioDescription.live(
    .bridge, abstract: "From one container's veth onto another's, as fast as it goes.",
    method: "A container sends to stations behind another container's veth on the same host. The "
      + "competitor is a bridge.",
    competitor: "kernel-bridge")

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [Measure] {
    try Way.bridge.measures(plan, in: run)
  }
}

// SPDX-License-Identifier: Apache-2.0

import Workloads

/// `pktbench encap`: VXLAN encapsulation rate, compared with the kernel's.
enum EncapScenario: Scenario {
  static let description: ScenarioDescription = {
    var description = ScenarioDescription.live(
      .encap, abstract: "Maximum VXLAN encapsulation rate, from a veth to the underlay.",
      method: """
        A container sends to MAC addresses behind one VXLAN endpoint. The competitor is a bridge \
        with a VXLAN device.

        With --encrypted, Weft sends sleeve with AES-256-GCM, as it does to an encrypted peer, and \
        the measurement is named "encap.encrypted". Small frames then share a datagram; the rate \
        counts frames. The receiver decrypts a frame of each flow to verify it. "esp" is Weft with \
        VXLAN in ESP, and "vxlan" is Weft without encryption; the kernel does not encrypt either.

        "vpp" is a VPP bridge domain with one polling worker on its af_xdp plugin, which sends the \
        same packets as "esp"; set \(VPPProcess.variable) to its installation prefix. Against \
        these two, a faster generator sends each flow in turn as a UDP GSO packet of 32 frames \
        (Linux 6.2). Where that is still the limit, FORWARDER NS shows the worker's own cost.
        """,
      competitor: "kernel-vxlan")
    description.competitorsOfEncrypted = ["vxlan"]
    description.optionalCompetitorsOfEncrypted = ["esp", "vpp"]
    return description
  }()

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try TrafficDirection.encap.measures(plan, in: run)
  }
}

/// `pktbench decap`: VXLAN decapsulation rate, compared with the kernel's.
enum DecapScenario: Scenario {
  static let description = ScenarioDescription.live(
    .decap, abstract: "Maximum VXLAN decapsulation rate, from the underlay to a veth.",
    method:
      "A VXLAN endpoint sends to MAC addresses behind one container's veth; --size is the inner "
      + "frame size. The competitor is a VXLAN device with a bridge.",
    competitor: "kernel-vxlan")

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try TrafficDirection.decap.measures(plan, in: run)
  }
}

/// `pktbench bridge`: local forwarding rate, compared with a Linux bridge.
enum BridgeScenario: Scenario {
  static let description = ScenarioDescription.live(
    .bridge, abstract: "Maximum forwarding rate between two local veths.",
    method:
      "A container sends to MAC addresses behind another container's veth on the same host. The "
      + "competitor is a Linux bridge.",
    competitor: "kernel-bridge")

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try TrafficDirection.bridge.measures(plan, in: run)
  }
}

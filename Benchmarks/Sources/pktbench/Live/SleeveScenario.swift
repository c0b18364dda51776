// SPDX-License-Identifier: Apache-2.0

import Foundation
import Sealing
import Workloads

/// `pktbench sleeve`: sleeve with and without encryption, compared with Weave Net and other
/// tunnels.
enum SleeveScenario: Scenario {
  static let description = ScenarioDescription(
    name: "sleeve", abstract: "Weave Net's sleeve overlay between containers on two hosts.",
    method: """
      Uses the topology of `stream`, with the hosts connected by Weave Net's sleeve protocol: \
      unencrypted ("sleeve") and with NaCl secretbox ("sleeve.sealed"). TX checksum offload, TSO, \
      GSO and GRO are off in the containers and on the link.

      Size 64 sends 512 flows from the first core through an AF_XDP socket in the first container; \
      an XDP program counts them in the second. Each side is offered the rate that maximises its \
      throughput: starting at 5,000 frames/s, doubled while throughput grows, and unlimited beyond \
      160,000. Both hosts' workers share the second core. Larger sizes send one TCP stream with an \
      MTU of --size minus 14, as in `stream`.

      "vxlan" is Weft's VXLAN, compared with unencrypted sleeve only. "weave" is a pair of Weave \
      Net routers with the same encryption; set WEAVE_ROUTER to the binary. Encrypted runs also \
      include AES-256-GCM ("sleeve.aes256gcm"), which Weft peers negotiate if the CPU supports it. \
      "xdp" compares TCP over VXLAN through UDP sockets with segmentation ("sockets") and through \
      AF_XDP; there, link offloads are on for both sides, and containers have GSO and GRO but no \
      checksum offload or TSO. "wireguard-go" and "nebula" are the Debian packages, compared with \
      encrypted sleeve using TCP; they route packets, whereas Weft switches frames.

      See `encrypted` for FORWARDER NS and PER CPU SECOND. The workers' frame accounting must \
      balance. Drops are shown in the progress output.
      """,
    sizes: NumericOptionSpec(range: 60...1428, fallback: [64, 1428], unit: "bytes"), entries: nil,
    competitors: ["weave", "vxlan", "xdp", "wireguard-go", "nebula"],
    defaultCompetitors: WeaveProgram.path == nil ? ["vxlan"] : ["weave", "vxlan"], pairs: 5,
    seconds: 2, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let cores = try BenchmarkCores.available()
    var measures: [BenchmarkResult] = []
    for size in plan.sizes {
      for (ours, theirs) in testCases(plan.against, size: size) {
        try run.check()
        let testCase = TunnelComparison(size: size, plan: plan, run: run, cores: cores)
        measures.append(try testCase.measure(ours, theirs))
      }
    }
    return measures
  }

  /// Returns the pairs of tunnels to compare for the named competitors.
  static func testCases(
    _ against: [String], size: Int
  ) -> [(ours: TunnelKind, theirs: TunnelKind?)] {
    let both: [CipherSuite?] = [nil, .secretbox]
    guard !against.isEmpty else { return both.map { (.sleeve($0), nil) } }
    return against.flatMap { name -> [(TunnelKind, TunnelKind?)] in
      switch name {
      case "weave":
        (both + CipherSuite.available.filter { $0 == .aes256gcm }).map {
          (.sleeve($0), .weave(isEncrypted: $0 != nil))
        }
      case "vxlan": [(.sleeve(nil), .vxlan)]
      case _ where size < TunnelComparison.streamSizeMin: []
      case "xdp": [(.sockets, .offloadedXDP)]
      default: [(.sleeve(.secretbox), .routed(name))]
      }
    }
  }
}

/// Locates the external Weave Net router executable.
enum WeaveProgram {
  static let path = ProcessInfo.processInfo.environment["WEAVE_ROUTER"]
}

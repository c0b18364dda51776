// SPDX-License-Identifier: Apache-2.0

import Sealing
import Workloads

/// `pktbench encrypted`: VXLAN in ESP, compared with Weft's other transports and third-party
/// tunnels.
enum EncryptedScenario: Scenario {
  static let description: ScenarioDescription = {
    var description = base
    description.wireMTU = NumericOptionSpec(
      range: TwoHostTopology.defaultWireMTU...65_535, fallback: [TwoHostTopology.defaultWireMTU],
      unit: "bytes")
    return description
  }()

  private static let base = ScenarioDescription(
    name: "encrypted", abstract: "Encrypted VXLAN between containers on two hosts.",
    method: """
      Uses the topology of `sleeve`, with VXLAN in ESP (AES-256-GCM), as between fastdp peers with \
      a password. Size 64 sends individual frames; larger sizes send one TCP stream. For a stream, \
      the container MTU is the largest that the tunnel allows. On a 1500-byte link, frames are \
      1430 bytes for ESP, 1464 for plain VXLAN, 1428 for encrypted sleeve and 1434 for the others, \
      or --size if smaller. --wire-mtu raises the link MTU and the maximum --size, which becomes \
      the stream's default.

      FORWARDER NS is the worker time per frame, summed over both hosts; for a stream, per full \
      packet, including ACKs. PER CPU SECOND is frames or bytes per second of machine-wide CPU \
      time, including sender and receiver.

      "vxlan" is Weft's unencrypted VXLAN. "sleeve" is Weft's sleeve with secretbox; \
      "sleeve-aes256gcm" and "sleeve-chacha20poly1305" use those ciphers. "wireguard-go" and \
      "nebula" are the Debian packages. They and "kernel-wireguard" are measured with TCP only; \
      they route packets, whereas Weft switches frames.

      The workers' frame accounting must balance. Drops are shown in the progress output.
      """,
    sizes: NumericOptionSpec(range: 60...1464, fallback: [64, 1464], unit: "bytes"), entries: nil,
    competitors: [
      "vxlan", "sleeve", "sleeve-aes256gcm", "sleeve-chacha20poly1305", "wireguard-go", "nebula",
      "kernel-wireguard",
    ],
    defaultCompetitors: ["vxlan", "sleeve"], pairs: 5, seconds: 2, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let cores = try BenchmarkCores.available()
    var measures: [BenchmarkResult] = []
    for size in plan.sizes {
      let testCase = TunnelComparison(size: size, plan: plan, run: run, cores: cores)
      if plan.against.isEmpty { measures.append(try testCase.measure(.esp, nil)) }
      for theirs in plan.against.compactMap({ competitor($0, size: size) }) {
        try run.check()
        measures.append(try testCase.measure(.esp, theirs))
      }
    }
    return measures
  }

  /// Returns the named competitor, or nil if it does not support this frame size.
  private static func competitor(_ name: String, size: Int) -> TunnelKind? {
    switch name {
    case "vxlan": .vxlan
    case "sleeve": .sleeve(.secretbox)
    case "sleeve-aes256gcm": .sleeve(.aes256gcm)
    case "sleeve-chacha20poly1305": .sleeve(.chacha20poly1305)
    default: size < TunnelComparison.streamSizeMin ? nil : .routed(name)
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

import Sealing
import Workloads

/// `pktbench seal`: the cost of encryption and decryption in a worker.
enum CipherScenario: Scenario {
  static let description: ScenarioDescription = {
    var description = ScenarioDescription(
      name: "seal",
      abstract: "Encryption and decryption cost, compared with libsodium.",
      method: """
        METHOD
          1024 frames of --size, in 4 KiB chunks, go round-robin to --peers peers, each with its \
        own key. Weft encrypts them in batches of --batch, as a worker does: it writes the sleeve \
        headers, or the outer and ESP headers and trailer, then encrypts the batch grouped by key, \
        with sequence numbers, nonces and tags. Decryption includes authentication, the replay \
        window and parsing the record or trailer. Every frame must survive a round trip before \
        timing starts.

          libsodium is one bare call per message: crypto_secretbox_easy, \
        crypto_aead_aes256gcm_encrypt, crypto_aead_chacha20poly1305_ietf_encrypt or their \
        inverses. Message lengths, memory layout and the number of keys match Weft's.

          "seal-" (encrypt) and "open-" (decrypt) with secretbox, aes256gcm and chacha20poly1305 \
        are sleeve datagrams; with esp they are VXLAN in ESP, compared with AES-256-GCM. Ciphers \
        that the CPU does not support are skipped.

          The thread is pinned to the last available core. The sides alternate, each looping over \
        all packets for --seconds; the result is the median time over groups of 128. For \
        decryption, packets are re-encrypted before each pass, outside the timed section. Any \
        failed operation fails the run.
        """,
      sizes: NumericOptionSpec(range: 14...3000, fallback: [64, 1400], unit: "bytes"), entries: nil,
      competitors: [LibsodiumBaseline.name], defaultCompetitors: [LibsodiumBaseline.name], pairs: 7,
      seconds: 0.03, needsRoot: false)
    description.batches = NumericOptionSpec(
      range: 1...CryptoBatch.capacity, fallback: [1, 32], unit: "packets")
    description.peers = NumericOptionSpec(range: 1...64, fallback: [1, 4], unit: "peers")
    return description
  }()

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try PinnedThread.onLastCore(run, for: description.name) {
      var measures: [BenchmarkResult] = []
      for form in CipherFormat.allCases {
        guard form.suite.isAvailable else {
          run.report("seal: skipping \(form.rawValue), which this CPU does not support")
          continue
        }
        for size in plan.sizes {
          for batch in plan.batches {
            for peers in plan.peers {
              let options = CipherWorkload.Options(
                form: form, size: size, batch: batch, peers: peers)
              measures += try CipherComparison(options: options, plan: plan, run: run).measures()
            }
          }
        }
      }
      return measures
    }
  }
}

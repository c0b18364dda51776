// SPDX-License-Identifier: Apache-2.0

import Workloads

/// The VPP competitor: a learning bridge domain on memif, with a VXLAN tunnel and optionally IPsec.
struct VPPSwitch: SharedMemorySwitch {
  let load: LoadProcess
  let version: String?
  private let host: VPPHost
  private let isEncrypted: Bool
  private let bench: SharedMemoryTestbedConfig

  var spinner: LabProcess? { host.vpp.process }

  /// Starts VPP with one worker and suspends it.
  init(isEncrypted: Bool, on bench: SharedMemoryTestbedConfig) throws {
    (self.isEncrypted, self.bench) = (isEncrypted, bench)
    host = try VPPHost(isPeer: false, isEncrypted: isEncrypted, on: bench)
    version = try host.vpp.version()
    let sockets: LoadProcess.Sockets =
      bench.way == .decap
      ? .init(entrance: host.underlay, outlet: host.container)
      : .init(entrance: host.container, outlet: host.underlay)
    load = try bench.load(at: sockets, of: "vpp", server: host.vpp.process)
    host.vpp.process.pause()
    guard isEncrypted else { return }
    let peer = try VPPHost(isPeer: true, isEncrypted: true, on: bench)
    try load.linkPeer(underlay: peer.underlay.path, container: peer.container.path, for: bench.way)
    // A polling peer would take half of the generator's core.
    try peer.vpp.configure([1, 2].map { "set interface rx-mode memif\($0)/0 interrupt" })
  }

  func begin(size: Int, flows: Int) throws -> String? {
    try load.begin(.init(bench.way, isEncrypted: isEncrypted), size: size, flows: flows)
    guard isEncrypted else { return nil }
    let loaded: String = try host.vpp.query("show crypto engines")
    let engines: [[String]] = ["native", "ipsecmb", "openssl"].filter(loaded.contains).map { [$0] }
    guard !engines.isEmpty else { return nil }
    // Recent versions have a separate algorithm for each length of associated data.
    let handlers: String = try host.vpp.query("show crypto handlers")
    let algorithms: String = ["aes-256-gcm", "aes-256-gcm-aad12", "aes-256-gcm-icv16-aad12"]
      .filter(handlers.contains).joined(separator: " ")
    return try selectFastest(of: engines, in: bench.run) { engine in
      try host.vpp.configure(engine.map { "set crypto handler \(algorithms) \($0) simple" })
    }
  }
}

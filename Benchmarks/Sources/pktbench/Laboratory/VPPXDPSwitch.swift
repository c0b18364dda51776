// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork
import Inet
import Workloads

/// VPP on its af_xdp plugin, which sends a container's frames as VXLAN in ESP with Weft's key.
///
/// Its worker polls, so it is suspended between samples.
struct VPPXDPSwitch: SwitchUnderTest {
  let bench: ForwardingTestbed
  private let vpp: VPPProcess
  private let reader: EncryptedPacketVerifier

  /// Starts VPP on the testbed's two ports and suspends it.
  init(
    bench: ForwardingTestbed, cores: BenchmarkCores, pages: DPDK.Pages = .huge, in run: ScenarioRun
  ) throws {
    self.bench = bench
    reader = try EncryptedPacketVerifier(.ofBench, by: .vxlan)
    vpp = try VPPProcess(
      driver: "af_xdp", mainCore: cores.generator, workerCore: cores.worker, pages: pages,
      in: bench.host, run)
    try vpp.configure(Self.portCommands + Self.tunnelCommands(network: reader.network))
    vpp.process.pause()
  }

  /// The rings are as long as Weft's.
  private static let portCommands: [String] = ["port0", "port1"].flatMap { (port: String) in
    [
      "create interface af_xdp host-if \(port) name \(port) rx-queue-size 2048 tx-queue-size 2048"
        + " no-zero-copy no-syscall-lock mac-reuse",
      "set interface state \(port) up",
    ]
  }

  private static func tunnelCommands(network: VirtualNetwork?) -> [String] {
    let tunnel: Tunnel = .ofBench
    let (local, remote): (String, String) = ("\(tunnel.local)", "\(tunnel.remote)")
    let (key, port) = (WeftTransport.firstESPKey, WeftTransport.meshPort)
    let commands: [String] = [
      "set interface ip address port1 \(local)/24",
      "set ip neighbor port1 \(remote) \(tunnel.remoteMAC) static",
      "create vxlan tunnel src \(local) dst \(remote) vni \(network?.bits ?? 0) dst_port \(port)",
      "set interface l2 bridge port0 1", "set interface l2 bridge vxlan_tunnel0 1",
      VPPProcess.association(1, spi: key.spi, key: key.secret, salt: key.salt), "ipsec spd add 1",
      "set interface ipsec spd port1 1",
      VPPProcess.policy("outbound", 1, local: local, remote: remote),
    ]
    return commands + TrafficProfile.destinations.map { "l2fib add \($0) 1 vxlan_tunnel0 static" }
  }

  func wake() { vpp.process.resume() }

  func rest() { vpp.process.pause() }

  func prove() throws { try bench.prove(reading: reader) }

  func sample(_ load: OfferedLoad) throws -> Sample { try bench.run(load, dropped: dropped) }

  /// Returns the frames for which the socket had no room. A drop within VPP counts as a lost frame.
  private func dropped() throws -> UInt64 {
    try bench.host.configure { (netlink) throws(HostNetworkError) in
      try netlink.receiveDropped("port0")
    }
  }

  func close() {
    vpp.process.end()
    bench.close()
  }
}

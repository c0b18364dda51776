// SPDX-License-Identifier: Apache-2.0

import Workloads

/// A VPP process in its own namespace, with memif ports for a container and for the underlay.
struct VPPHost {
  let vpp: VPPProcess
  /// A peer only holds the other end of the ESP association. It shares the generator's core.
  private let isPeer: Bool

  var container: SharedMemoryServerSocket {
    SharedMemoryServerSocket(path: vpp.directory + "/container", kind: .memif)
  }
  var underlay: SharedMemoryServerSocket {
    SharedMemoryServerSocket(path: vpp.directory + "/underlay", kind: .memif)
  }

  private var local: SharedMemoryHost.AddressPair {
    isPeer ? LoadProcess.farHost : LoadProcess.nearHost
  }
  private var remote: SharedMemoryHost.AddressPair {
    isPeer ? LoadProcess.nearHost : LoadProcess.farHost
  }

  init(isPeer: Bool, isEncrypted: Bool, on bench: SharedMemoryTestbedConfig) throws {
    self.isPeer = isPeer
    vpp = try VPPProcess(
      driver: "memif", mainCore: bench.cores.generator,
      workerCore: isPeer ? nil : bench.cores.worker, pages: isPeer ? .small : bench.client.pages,
      in: LabNamespace("vpp"), bench.run)
    try vpp.configure(portCommands)
    try vpp.configure(
      bench.way == .bridge ? ["set interface l2 bridge memif2/0 1"] : tunnelCommands)
    if isEncrypted { try vpp.configure(ipsecCommands) }
  }

  private var portCommands: [String] {
    [
      "create memif socket id 1 filename \(container.path)",
      "create memif socket id 2 filename \(underlay.path)",
      "create interface memif socket-id 1 id 0 master",
      "create interface memif socket-id 2 id 0 master hw-addr \(local.mac)",
      "set interface state memif1/0 up", "set interface state memif2/0 up",
      "set interface l2 bridge memif1/0 1",
    ]
  }

  private var tunnelCommands: [String] {
    [
      "set interface ip address memif2/0 \(local.address)/24",
      "set ip neighbor memif2/0 \(remote.address) \(remote.mac) static",
      "create vxlan tunnel src \(local.address) dst \(remote.address) vni \(LoadProcess.network)",
      "set interface l2 bridge vxlan_tunnel0 1",
      // Skips the route lookup and local delivery of received VXLAN packets.
      "set interface ip vxlan-bypass memif2/0",
    ]
  }

  private var ipsecCommands: [String] {
    let (outbound, inbound): (Int, Int) = isPeer ? (2, 1) : (1, 2)
    func association(_ id: Int) -> String {
      VPPProcess.association(
        id, spi: UInt32(1000 + id), key: String(repeating: "\(id)", count: 64), salt: "1")
    }
    func policy(_ direction: String, _ id: Int) -> String {
      VPPProcess.policy(direction, id, local: local.address, remote: remote.address)
    }
    return [
      association(outbound), association(inbound) + " inbound", "ipsec spd add 1",
      "set interface ipsec spd memif2/0 1", policy("outbound", outbound),
      policy("inbound", inbound),
    ]
  }
}

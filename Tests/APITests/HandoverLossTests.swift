// SPDX-License-Identifier: Apache-2.0

import HostAPI
import StatusAPI
import Testing

@Suite struct HandoverLossTests {
  @Test(arguments: [("0.7.0", 4), ("0.1.0", 4), ("0.8.0", 0), ("0.10.0", 0), ("1.0.0", 0)])
  func onlyAnOldDaemonCutsOffWhatIsConnected(version: String, count: Int) {
    var status = Samples.status
    status.version = version
    status.underlay.method = .memif
    let ports = [true, false].flatMap { isConnected in
      var (memif, guest) = (Samples.attachments[0], Samples.attachments[0])
      memif.memif = MemifReport(socket: "@fw", mac: memif.mac, mtu: 1450, connected: isConnected)
      guest.dpdk = DPDKReport(path: DPDKDevice.pathPrefix + "net_vhost3", mtu: 1450)
      guest.dpdk?.connected = isConnected
      return [memif, guest]
    }
    let losses = status.handoverLosses(among: ports + Samples.attachments)
    let words = ["@fw in /run/netns/c1", "net_vhost3 if it has packed", "memif underlay", "routes"]
    #expect(losses.count == count && zip(losses, words).allSatisfy { $0.contains($1) })
  }
}

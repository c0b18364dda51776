// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Sealing
import Testing

@Suite struct EndToEndMachineTests {
  @Test func aKeyIsUsedOnlyOnceThePeerHasInstalledIt() throws {
    let (judge, hosts): (ListJudge, [UInt8]) = (ListJudge(certified: [1, 2]), [1, 2])
    var contexts = hosts.map { host in
      MeshContext(host: host) { $0.identity = judge.identity(host) }
    }
    var machines = [EndToEndMachine(), EndToEndMachine()]
    var keys: [MeshForwardingState.EndToEnd?] = [nil, nil]
    func exchange() {
      for end in (0..<10).map({ $0 % 2 }) {
        let view = contexts[end].view(known: [hosts[1 - end]])
        for payload in contexts[1 - end].unicasts.takeAll().flatMap(\.payloads) {
          let message = GossipMessage(unicast: payload, on: .relayed, from: hosts[1 - end])
          machines[end].receive(message, view, &contexts[end])
        }
        keys[end] = machines[end].maintain(tables: [:], view, &contexts[end]).values.first
      }
    }
    exchange()
    #expect(keys.allSatisfy { $0?.openings.count == 1 && $0?.sealing == nil })
    for end in 0...1 { machines[end].keysInstalled(except: [], now: contexts[end].now) }
    exchange()
    let key = try #require(keys[0]?.sealing)
    #expect(keys[1]?.openings.first?.isSame(as: key) == true)
  }
}

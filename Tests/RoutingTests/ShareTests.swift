// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Testing

@testable import Routing

/// Table quotas per port, policy and service.
@Suite struct ShareTests {
  private let refusal = RuleGroup.groups(of: [FilterRule("rest", admits: false)])
  private let large = RuleGroup.groups(
    of: (0..<UInt16(1000)).map {
      let peer = IPv4Address(bits: UInt32($0) * 2)
      return FilterRule(
        "\($0)", admits: true, peers: [peer...peer], ports: [.init(transport: 6, range: $0...$0)])
    })

  private func filters(_ count: UInt16) -> [PortIndex: PortFilter] {
    (0..<count).reduce(into: [:]) { all, number in
      let own = RuleGroup.groups(of: [FilterRule("own \(number)", admits: true, peers: [])])
      all[PortIndex(number)] = PortFilter(sharing: RuleList(groups: own + large + refusal), [])
    }
  }

  @Test func rulesThatPortsHaveInCommonAreKeptOnce() throws {
    var image = FilterTableBuilder()
    let one = image.memory(of: filters(1), at: [:], [], version: 1)?.words.count ?? 0
    let thirty = image.memory(of: filters(30), at: [:], [], version: 2)?.words.count ?? 0
    #expect(1000..<12_000 ~= one && one..<one + 30 * 32 ~= thirty)
  }

  @Test func portIsClosedWithoutMemoryForItsRules() {
    var image = FilterTableBuilder()
    _ = image.memory(of: filters(1), at: [:], [], version: 1)
    image.allocate = { $0 < 1000 ? try? AtomicWordsMapping(count: $0) : nil }
    let same = image.memory(of: filters(1), at: [:], [], version: 2)
    #expect(same == nil && !image.isFallback, "the last image has these rules")
    let closed = image.memory(of: filters(2), at: [:], [], version: 3)
    #expect(closed != nil && image.isFallback)
    #expect(Array(image.numbers.keys) == ["no memory for rules"])
    image.allocate = { try? AtomicWordsMapping(count: $0) }
    _ = image.memory(of: filters(2), at: [:], [], version: 4)
    #expect(Array(image.numbers.keys) == ["rest"] && !image.isFallback)
  }

  @Test func portsOfAServiceShareOneTableWithinTheLimit() {
    let frontends = (1...UInt32(3)).flatMap { service in
      (1...UInt16(4)).map { port in
        let replicas = (0..<UInt32(2)).map {
          Frontend.Replica(
            SocketAddress(IPv4Address(bits: service * 8 + $0), port: port), mac: .zero)
        }
        return Frontend(
          SocketAddress(IPv4Address(bits: service), port: port), isUDP: false,
          choice: .connectionHash, replicas: replicas)
      }
    }
    var image = FilterTableBuilder()
    image.maglevWordCountMax = 512
    let count = image.memory(of: [:], at: [:], frontends, version: 1)?.words.count ?? 0
    #expect(512..<2048 ~= count && image.targets.withoutTable == frontends.suffix(4).map(\.address))
  }

  @Test func floodsOfStationsLeaveRoomForOthersAndAgeSoon() throws {
    var options = ForwardingModel.Options()
    options.stationCountMax = 400
    var model = try model(roomySnapshotMemory(), options: options)
    var shares = MACTableQuotas()
    (shares.portCountMax, shares.smallLocationCountMax) = (100, 10)
    model.shares = shares
    for station in 0..<500 { model.learn(station, at: port(0)) }
    for station in 500..<1000 { model.learn(station, at: endpoint(0)) }
    for station in 1000..<1010 { model.learn(station, at: port(1)) }
    let counts = [port(0), endpoint(0), port(1)].map { model.stationCount(at: $0) }
    #expect(counts == [100, 200, 10])
    #expect(model.crowded == [port(0), endpoint(0)])
    model.sweep(nowSeconds: 60)
    #expect(model.stationCount == 10)
    #expect(model.crowded == [])
  }
}

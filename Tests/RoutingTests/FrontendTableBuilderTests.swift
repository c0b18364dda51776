// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import TestSupport
import Testing

@testable import Routing

@Suite struct FrontendTableBuilderTests {
  private func socket(_ number: Int) -> SocketAddress {
    SocketAddress(IPv4Address(bits: 0x0A20_0000 + UInt32(number)), port: 80)
  }

  private func frontend(
    _ number: Int, _ replicas: [Int], _ choice: Frontend.Algorithm = .random
  )
    -> Frontend
  {
    Frontend(
      socket(number), isUDP: false, choice: choice,
      replicas: replicas.map { .init(socket($0), mac: MACAddress(bits: 2)) })
  }

  /// Looks up a key as a worker does. Returns nothing, a marker, or a frontend with the start of
  /// its hash table.
  private func found(_ key: UInt64, in image: FrontendTableBuilder) -> [UInt64] {
    let mask = image.slots.count / 2 - 1
    guard mask > 0 else { return [] }
    var slot = FilterTables.home(of: key) & mask
    while ![0, key].contains(image.slots[slot * 2]) { slot = (slot + 1) & mask }
    let place = Int(image.slots[slot * 2 + 1])
    guard place > 1 else { return place == 1 ? [1] : [] }
    let all = [UInt64](repeating: 0, count: image.start) + image.words
    let end = place + 3 + 2 * Int(all[place] & 0xFFFF_FFFF)
    let hasTable = all[place] >> 32 & 0xFF >= FilterTables.Algorithm.connectionHash.rawValue
    let table = hasTable ? Array(all[Int(all[end] & 0xFFFF_FFFF)...].prefix(8)) : []
    return Array(all[place..<end]) + table
  }

  @Test func changesComeToWhatIsMadeAnew() throws {
    var random = SeededGenerator(seed: testSeed())
    func draw(_ count: Int) -> Int { Int.random(in: 0..<count, using: &random) }
    var (wanted, kept): ([Int: Frontend], FrontendTableBuilder) = ([:], FrontendTableBuilder())
    for step in 0..<600 {
      // Replicas and frontends share addresses.
      let (number, replicas) = (draw(40), (0..<draw(5)).map { _ in draw(90) })
      let next = frontend(number, replicas, draw(60) == 0 ? .clientHash : .random)
      wanted[number] = draw(3) == 0 ? nil : next
      var anew = FrontendTableBuilder()
      anew.track(Array(wanted.values), GatewayReturnPaths(), at: 128, room: 1 << 20)
      kept.track(
        Array(wanted.values), GatewayReturnPaths(), at: 128 + step / 400 * 128, room: 1 << 20)
      try #require(kept.keys == anew.keys && kept.words.count <= 2 * anew.words.count + 40)
      for key in (0..<90).map({ FilterTables.key(of: socket($0), transport: 6) }) + anew.keys {
        try #require(found(key, in: kept) == found(key, in: anew), "step \(step)")
      }
    }
  }

  @Test func changeOfOneFrontendWritesOnlyThatOne() {
    var (wanted, image) = ((0..<100).map { frontend($0, [200, 201]) }, FrontendTableBuilder())
    image.track(wanted, GatewayReturnPaths(), at: 128, room: 0)
    let before = image.words
    wanted[50] = frontend(50, [202])
    image.track(wanted, GatewayReturnPaths(), at: 128, room: 0)
    #expect(image.words == before + wanted[50].compiled.words)
  }
}

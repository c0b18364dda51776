// SPDX-License-Identifier: Apache-2.0

import Flows
import Inet
import MeshAPI
import Testing

struct GrantVerdictTests {
  private func address(_ number: UInt32) -> IPv4Address { IPv4Address(bits: 0x0A28_0000 + number) }

  /// An end on a host that was given 10.40.0.0/24, with the block 10.40.0.240/28.
  private func limited(
    _ number: UInt32 = 241, on name: String = "vps", suspended: String? = nil
  ) -> GrantVerdict.End {
    var web = LimitedHostReport.Network(
      name: "web", subnet: IPv4Prefix(address(0), clamping: 24),
      block: IPv4Prefix(address(240), clamping: 28))
    web.suspended = suspended
    return (
      address(number), .limited(.init(nickname: name, name: nil, local: false, networks: [web]))
    )
  }

  /// Returns the decisions on connections from `one` and to `one`.
  private func admits(
    _ one: GrantVerdict.End, _ other: GrantVerdict.End, transport: UInt8 = 6
  ) -> [Bool?] {
    [(one, other), (other, one)].map {
      GrantVerdict(from: $0, to: $1, transport: transport)?.admits
    }
  }

  @Test func onlyTheBlockAndItsSubnetReachEachOther() {
    #expect(admits(limited(), (address(1), .member)) == [true, true])
    #expect(admits(limited(), (address(257), .member)) == [false, false])
    #expect(admits(limited(2), (address(1), .member)) == [false, false])
    #expect(admits(limited(suspended: "it is"), (address(1), .member)) == [false, false])
    #expect(admits(limited(), limited(225, on: "other")) == [false, false])
  }

  @Test func aMemberItselfCanOnlyBeAClient() {
    #expect(admits(limited(), (address(1), .memberHost)) == [false, true])
    #expect(admits(limited(), (address(1), .memberHost), transport: 17) == [false, false])
  }

  @Test func otherConnectionsHaveNoVerdict() {
    #expect(admits(limited(), limited(242)) == [nil, nil])
    #expect(admits(limited(), (address(257), .outside)) == [nil, nil])
    #expect(admits((address(1), .member), (address(2), .memberHost)) == [nil, nil])
  }

  @Test func theAdviceKeepsTheGrantedNetworks() throws {
    var diagnosis = ConnectivityDiagnosis()
    let grant: GrantVerdict? = GrantVerdict(
      from: limited(), to: (address(257), .member), transport: 6)
    diagnosis.record(try #require(grant))
    #expect(diagnosis.hasProblem)
    #expect(diagnosis.text.contains("weft limit vps --network web --network NAME"))
    let suspended = GrantVerdict(
      from: limited(suspended: "of a conflict"), to: (address(1), .member), transport: 6)
    #expect(suspended?.advice.contains("`weft limit vps --network web`") == true)
  }
}

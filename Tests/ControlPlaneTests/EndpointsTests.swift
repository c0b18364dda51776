// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Forwarding
import ForwardingComponents
import HostNetwork
import Inet
import MeshAPI
import StatusAPI
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

/// Tests how a configuration reload changes VTEP endpoints.
@Suite struct EndpointsTests {
  private typealias Endpoint = Configuration.VTEP

  private struct Engine: IdleEngine {}

  /// A fake host that has a kernel route to every address.
  private struct Host: IdleHost {
    func socketRoute(to address: UnderlayAddress) throws(HostNetworkError) -> SocketRoute? {
      SocketRoute(interface: "eth0", sourceAddress: UnderlayAddress(bits: 0xC000_0201), mtu: 1500)
    }
  }

  private func endpoint(_ host: UInt32, _ network: UInt32 = 1, port: UInt16 = 4789) -> Endpoint {
    Endpoint(
      address: UnderlayAddress(bits: 0xC000_0200 + host), network: VirtualNetwork(bits: network),
      port: port)
  }

  /// Returns the endpoint indices after configuring `first` and after reloading with `second`.
  private func indices(
    _ first: [Endpoint], _ second: [Endpoint]
  ) throws -> (
    before: [StaticVTEPRoute.Name: EndpointIndex], after: [StaticVTEPRoute.Name: EndpointIndex]
  ) {
    var options = ControlPlaneOptions.plain
    options.config.vteps = first
    let dispatcher = try Dispatcher(options, Dependencies(engine: Engine(), host: Host()))
    dispatcher.pass(.configured(options))
    let before = Dictionary(dispatcher.tables.names.endpoints.map { ($0.value, $0.key) }) { $1 }
    options.config.vteps = second
    dispatcher.reload(options)
    let reports = dispatcher.statusReport(startedAt: FakeClock().now).endpoints
    #expect(reports.map(\.address) == second.map(\.address), "in the file's order")
    #expect(reports.map(\.port) == second.map(\.port))
    #expect(reports.allSatisfy { $0.state == .resolved })
    return (before, Dictionary(dispatcher.tables.names.endpoints.map { ($0.value, $0.key) }) { $1 })
  }

  @Test func whatIsTheSameIsLeftAloneInWhateverOrder() throws {
    let (before, after) = try indices(
      [endpoint(1), endpoint(2), endpoint(3)], [endpoint(3), endpoint(1), endpoint(2)])
    #expect(before.count == 3 && before == after)
  }

  @Test func oneIsKnownByItsAddressAndNetwork() throws {
    let (before, after) = try indices(
      [endpoint(1), endpoint(2), endpoint(3)],
      [endpoint(4), endpoint(2, port: 99), endpoint(1), endpoint(3, 2)])
    let kept = before.filter { after[$0.key] == $0.value }
    #expect(Set(kept.keys.map(\.address)) == [endpoint(1).address, endpoint(2).address])
    #expect(after.count == 4)
  }

  @Test func allCanGoAndAllCanCome() throws {
    let all = [endpoint(1), endpoint(2)]
    #expect(try indices(all, []).after.isEmpty)
    #expect(try indices([], all).after.count == 2)
  }
}

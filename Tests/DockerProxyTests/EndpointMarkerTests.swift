// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import Inet
import Testing

@testable import DockerProxy

@Suite struct EndpointMarkerTests {
  private func marked(
    _ endpoints: String, name: String = "web",
    reserve: @escaping (AddressReservationRequest) throws -> IPv4Address? = { _ in
      IPv4Address("10.40.0.7")
    }
  ) throws -> (address: String?, mark: String?, warnings: Int) {
    let body =
      #"{"HostConfig":{"NetworkMode":"shop"},"NetworkingConfig":{"EndpointsConfig":\#(endpoints)}}"#
    var request = try #require(
      ContainerCreateRequest(target: "?name=\(name)", body: Array(body.utf8)))
    let warnings = request.markEndpoints(with: EndpointMarker(reserve: reserve), nonce: 0xAB)
    let endpoint = request.body["NetworkingConfig"]["EndpointsConfig"]["shop"]
    return (
      endpoint["IPAMConfig"]["IPv4Address"].string, endpoint["DriverOpts"]["weft.reserved"].string,
      warnings.count
    )
  }

  @Test(arguments: [
    "null", "{}", #"{"shop":null}"#, #"{"shop":{"IPAMConfig":{"IPv4Address":""}}}"#,
  ])
  func anEndpointAsksForItsReservedAddress(endpoints: String) throws {
    #expect(try marked(endpoints) == ("10.40.0.7", "web", 0))
  }

  @Test func aReplacementHasItsFinalNameAndAnUnnamedContainerANonce() throws {
    #expect(try marked("{}", name: "0123456789ab_shop-web-1").mark == "shop-web-1")
    #expect(try marked("{}", name: "").mark == "ab")
  }

  @Test func theUsersAddressStaysAndACopiedOneIsReplaced() throws {
    let address = #""IPAMConfig":{"IPv4Address":"10.40.0.9"}"#
    #expect(try marked(#"{"shop":{\#(address)}}"#) == ("10.40.0.9", nil, 0))
    #expect(
      try marked(#"{"shop":{\#(address),"DriverOpts":{"weft.reserved":"db"}}}"#) == (
        "10.40.0.7", "web", 0
      ))
  }

  @Test func weftdJudgesACopiedMarkWhichStaysIfItDoesNotAnswer() throws {
    let copy =
      #"{"shop":{"IPAMConfig":{"IPv4Address":"10.40.0.9"},"DriverOpts":{"weft.reserved":"db"}}}"#
    #expect(try marked(copy) { $0.copied } == ("10.40.0.9", "web", 0))
    #expect(try marked(copy) { _ in throw CancellationError() } == ("10.40.0.9", "db", 0))
  }

  @Test func withoutAnAddressTheContainerIsStillCreated() throws {
    #expect(try marked("{}") { _ in nil } == (nil, nil, 0))
    #expect(try marked("{}") { _ in throw CancellationError() } == (nil, "web", 1))
  }
}

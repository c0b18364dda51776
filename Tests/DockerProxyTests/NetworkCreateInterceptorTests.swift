// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import Inet
import Testing

@testable import DockerProxy

@Suite struct NetworkCreateInterceptorTests {
  private func ipam(after fields: String, driver: String = "weft") throws -> JSONValue? {
    let subnet = try #require(IPv4Prefix("10.41.77.0/24"))
    let body: String = #"{"Name":"shop","Driver":"\#(driver)"\#(fields)}"#
    let range = try #require(IPv4Prefix("10.32.0.0/12"))
    return try NetworkCreateInterceptor(
      driver: "weft", ranges: { (range, range) }, claim: { _ in subnet }
    )
    .rewrite(Array(body.utf8))
    .map { try JSONCoding.decode(JSONValue.self, from: Data($0))["IPAM"] }
  }

  @Test(arguments: ["", #","IPAM":null"#, #","IPAM":{"Driver":"default","Config":[]}"#])
  func aNetworkWithoutASubnetGetsTheOneForItsName(fields: String) throws {
    let ipam = try #require(try ipam(after: fields))
    #expect(ipam["Driver"].string == "weft" && ipam["Options"]["name"].string == "shop")
    #expect(ipam["Config"].elements.map { $0["Subnet"].string } == ["10.41.77.0/24"])
  }

  @Test func aGivenSubnetStaysAndGetsNoName() throws {
    let ipam = try #require(try ipam(after: #","IPAM":{"Config":[{"Subnet":"10.40.0.0/24"}]}"#))
    #expect(ipam["Driver"].string == "weft" && ipam["Options"] == .null)
    #expect(ipam["Config"].elements.map { $0["Subnet"].string } == ["10.40.0.0/24"])
  }

  @Test(arguments: [
    ("", "shop"), (#""Driver":"weft","#, "shop"), (#""Options":{"name":"mail"},"#, "mail"),
  ])
  func aSubnetOutsideTheRangeStaysAndGetsAName(fields: String, name: String) throws {
    let config: String = #""Config":[{"Subnet":"fd00::/64"},{"Subnet":"172.22.1.0/24"}]"#
    let ipam = try #require(try ipam(after: #","IPAM":{\#(fields)\#(config)}"#))
    #expect(ipam["Driver"].string == "weft" && ipam["Options"]["name"].string == name)
    #expect(ipam["Config"].elements.map { $0["Subnet"].string } == ["fd00::/64", "172.22.1.0/24"])
  }

  @Test func weftsOwnIPAMDriverGetsTheSubnetThatItWouldChoose() throws {
    for (options, subnet) in [("{}", "10.32.0.0/12"), (#"{"name":"mail"}"#, "10.41.77.0/24")] {
      let ipam = try #require(try ipam(after: #","IPAM":{"Driver":"weft","Options":\#(options)}"#))
      #expect(ipam["Config"].elements.map { $0["Subnet"].string } == [subnet])
      #expect(ipam["Options"]["name"].string != "shop")
    }
  }

  @Test func otherNetworksAreForwardedUnchanged() throws {
    #expect(try ipam(after: "", driver: "bridge") == nil)
    for fields in [#","Options":{"parent":"eth1.7"}"#, ",,"] {
      #expect(try ipam(after: fields) == nil)
    }
  }
}

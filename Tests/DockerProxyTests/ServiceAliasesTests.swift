// SPDX-License-Identifier: Apache-2.0

import APICore
import IPAMAPI
import Inet
import Testing

@testable import DockerProxy

@Suite struct ServiceAliasesTests {
  @Test func dockerKeepsAnAliasUnlessAServiceNeedsIt() {
    let plain = ServiceAliases(labels: ["com.docker.compose.service": "web"])
    let replica = ServiceAliases(labels: ["weft.service": "web=80"])
    var ipam: JSONValue = .object(["Config": .list([.object(["Subnet": .text("10.40.0.0/24")])])])
    #expect(!plain.areNeeded(ipam: ipam) { _ in nil })
    #expect(!plain.areNeeded(ipam: ipam) { _ in IPv4Address(bits: 0x0A29_0009) })
    #expect(plain.areNeeded(ipam: ipam) { _ in IPv4Address(bits: 0x0A28_0009) })
    #expect(replica.areNeeded(ipam: ipam) { _ in nil })
    ipam["Options"] = .object([NetworkRequest.option: .text("shop")])
    #expect(!plain.areNeeded(ipam: ipam) { _ in nil })
  }
}

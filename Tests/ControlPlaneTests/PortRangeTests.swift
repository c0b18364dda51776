// SPDX-License-Identifier: Apache-2.0

import APICore
import Policy
import ServiceAPI
import Testing

@testable import Replication

@Suite struct PortRangeTests {
  @Test(arguments: [
    "0-5", "9-8", "1-", "-1", "1-2-3", "1-65536", "1-2:3-4", "1-2:1", "1:1-2", "127.0.0.1:1-2:1-2",
  ])
  func aMalformedOrShiftedRangeIsRefused(text: String) {
    #expect(PortMapping(rawValue: text) == nil)
    #expect(NetworkLabels.Port(text) == nil)
  }

  @Test(arguments: [("1-9,9", "9"), ("1-9", "1-10"), ("1-9", "1-9/udp"), ("1-9", "1-5,5:6")])
  func overlappingAndUncoveredPortsAreRefused(ports: String, published: String) {
    #expect(throws: RequestValidationError.self) {
      try NetworkLabels(["weft.service": ports, "weft.publish": published])
    }
  }

  @Test func aProtocolInCapitalsIsAcceptedAndPassedOnInLowerCase() {
    #expect(PortMapping(rawValue: "5000-5010/UDP")?.rawValue == "5000-5010:5000-5010/udp")
    #expect(NetworkLabels.Port("80/Tcp")?.mapping == "80:80/tcp")
    let labels = ["weft.service": "53/UDP", "weft.publish": "LAN:53:53/UDP"]
    #expect(
      ContainerDeclaration(name: "dns", labels: labels, image: [:])?.labels
        == ["weft.service": "53/udp", "weft.publish": "LAN:53:53/udp"])
  }

  @Test func aRecordHasOnlyWhatReleasedHostsRead() throws {
    var service = BalancedService(name: "turn")
    service.ports = ["80", "1-65535/udp"].compactMap(PortMapping.init)
    service.publish = ["81:80", "7:9/udp", "10-19/udp", "wg0:20-29:20-29/udp"].compactMap(
      PortMapping.init)
    (service.reset, service.nearby) = (.failing, true)
    let record = service.forRecord
    try record.validate()
    #expect(
      (record.ports + record.publish).map(\.rawValue) == ["80:80/tcp", "1:1/udp", "81:80/tcp"])
    #expect(record.reset == nil && record.fromRecord == service && service.publish.count == 4)
  }

  @Test func announcedLabelsHaveOnlyWhatReleasedHostsRead() {
    let labels = LabelService.labels(announcing: [
      "weft.service": "80,10-19", "weft.publish": "80,10-12,7:15",
    ])
    #expect(
      labels["weft.service"] == "80:80/tcp,10:10/tcp" && labels["weft.publish"] == "80:80/tcp")
    #expect(
      LabelService.published(in: labels).map(\.mapping) == [
        "80:80/tcp", "10-12:10-12/tcp", "7:15/tcp",
      ])
  }
}

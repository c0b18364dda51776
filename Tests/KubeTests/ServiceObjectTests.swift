// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Inet
import KubernetesAPI
import Testing

@testable import weft_kube

/// Checks that Service fields and labels are interpreted as kube-proxy does.
struct ServiceObjectTests {
  private func service(
    _ spec: String = "", labels: String = "", endpoints: [String] = []
  ) throws -> KubernetesService? {
    let object = """
      {"metadata":{"name":"s","namespace":"x","labels":{\(labels)}},
      "spec":{"clusterIP":"10.96.0.2","externalIPs":["192.0.2.7"],"ports":[{"port":80}]\(spec)},
      "status":{"loadBalancer":{"ingress":[{"ip":"192.0.2.8"}]}}}
      """
    let all = endpoints.enumerated().map { #"{"addresses":["10.0.0.\#($0 + 1)"],\#($1)}"# }
    let slice = """
      {"metadata":{"name":"s1"},"ports":[{"port":80}],"endpoints":[\(all.joined(separator: ","))]}
      """
    return try JSONDecoder().decode(ServiceObject.self, from: Data(object.utf8))
      .service(
        with: [try JSONDecoder().decode(EndpointSliceObject.self, from: Data(slice.utf8))], at: "a")
  }

  @Test func sourceRangesAreForTheBalancerAlone() throws {
    let ranges = #"[" 198.51.100.0/24 ","010.001.0.0/16","fd00::/8"]"#
    let found = try #require(try service(#","loadBalancerSourceRanges":\#(ranges)"#))
    let restriction = try #require(found.restriction)
    #expect("\(found.externalIPs) \(restriction.addresses)" == "[192.0.2.7] [192.0.2.8]")
    #expect("\(restriction.sources)" == "[198.51.100.0/24, 10.1.0.0/16]")
    let open = try service(#","loadBalancerSourceRanges":["10.0.0.0/8","0.0.0.0/0"]"#)
    #expect(open?.restriction == nil && open?.externalIPs.count == 2)
  }

  @Test func timeoutAndHealthPortAreRead() throws {
    let found = try service(
      #","healthCheckNodePort":30999,"sessionAffinityConfig":{"clientIP":{"timeoutSeconds":7}}"#)
    #expect(found?.healthPort == 30999 && found?.affinitySeconds == 7)
  }

  @Test(arguments: ["headless", "service-proxy-name"])
  func labelLeavesItToOthers(name: String) throws {
    #expect(try service(labels: #""service.kubernetes.io/\#(name)":"""#) == nil)
  }

  @Test func hintsCountIfAllReadyEndpointsHaveSome() throws {
    func hints(_ zone: String, _ node: String? = nil) -> String {
      let nodes = node.map { #","forNodes":[{"name":"\#($0)"}]"# } ?? ""
      return #""hints":{"forZones":[{"name":"\#(zone)"}]\#(nodes)}"#
    }
    let ending = #""conditions":{"ready":false,"terminating":true}"#
    let cases: [([String], [UInt32])] = [
      ([hints("west"), hints("east"), ending], [1]),
      ([hints("west"), hints("east"), #""nodeName":"b""#], [1, 2, 3]),
      ([hints("east"), hints("east")], [1, 2]),
      ([hints("west", "b"), hints("west", "a")], [2]),
      ([hints("west", "b"), hints("east", "c")], [1]),
      ([hints("west"), hints("west", "a")], [1, 2]),
    ]
    for (endpoints, wanted) in cases {
      let servers = try service(endpoints: endpoints)?.ports[0].servers(in: "west")
      #expect(servers?.map { $0.address.address.bits & 0xFF } == wanted, "\(endpoints)")
    }
  }
}

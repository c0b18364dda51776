// SPDX-License-Identifier: Apache-2.0

import APIClient
import DockerClient
import FoundationEssentials
import HTTP
import IPAMAPI
import Inet

/// Completes a request for a Weft network with an IPAM driver and a subnet. Drivers never learn a
/// network's name, so the proxy obtains the subnet for that name. A subnet outside the allocation
/// range gets the name as an option, with which the IPAM driver claims it.
struct NetworkCreateInterceptor {
  let driver: String
  /// Asks weftd for the allocation range and the default subnet.
  let ranges: () throws(DockerError) -> (all: IPv4Prefix, defaultSubnet: IPv4Prefix)
  /// Asks weftd for the subnet of a named network.
  let claim: (NetworkRequest) throws(DockerError) -> IPv4Prefix
  /// Makes sure that Docker will not choose this subnet for its gateway bridge.
  var keepGatewayBridgeOut: (IPv4Prefix) throws(DockerError) -> Void = { _ in }
  /// Returns the driver of the network with this name, if Docker has one.
  var existingDriver: (String) -> String? = { _ in nil }

  static func applies(to head: HTTPMessageHead) -> Bool {
    head.method == "POST" && head.route == ["networks", "create"]
  }

  /// Returns the new body; nil to forward the request unchanged.
  func rewrite(_ bytes: [UInt8]) throws(DockerError) -> [UInt8]? {
    guard var body = try? JSONCoding.decode(JSONValue.self, from: Data(bytes)),
      body[anyCase: "Driver"] == .text(driver), let name = body[anyCase: "Name"].string,
      body[anyCase: "ConfigFrom"][anyCase: "Network"].string ?? "" == "",
      body[anyCase: "ConfigOnly"] != .flag(true),
      ["vlan", "parent"].allSatisfy({ body[anyCase: "Options"][$0] == .null })
    else { return nil }
    if let other: String = existingDriver(name), other != driver {
      // Scripts look for Docker's own words, with which the message begins.
      throw DockerError(
        409,
        "network with name \(name) already exists, but has the driver \(other) and is not the "
          + "cluster's; remove that network first, or choose another name on all hosts")
    }
    var ipam: JSONValue = body[anyCase: "IPAM"]
    let givenDriver: String = ipam[anyCase: "Driver"].string ?? ""
    guard ["", "default", driver].contains(givenDriver) else { return nil }
    ipam[anyCase: "Driver"] = .text(driver)
    let pools: [JSONValue] = ipam[anyCase: "Config"].elements
    // Compose 1 rejects a network whose driver options differ from the file, but not this option.
    let clusterName: String = ipam[anyCase: "Options"][NetworkRequest.option].string ?? name
    if let fixed: IPv4Prefix = ipam.subnets.first, try !ranges().all.covers(fixed) {
      try keepGatewayBridgeOut(fixed)
      ipam[anyCase: "Options"][NetworkRequest.option] = .text(clusterName)
    } else if pools.allSatisfy({ $0[anyCase: "Subnet"].string?.contains(":") == true }) {
      // Before 29.1, Docker accepts an `AddressMark` only if the request has the network's subnet.
      let isNamed: Bool =
        givenDriver != driver || ipam[anyCase: "Options"][NetworkRequest.option] != .null
      let subnet: IPv4Prefix =
        try isNamed ? claim(NetworkRequest(name: clusterName)) : ranges().defaultSubnet
      if isNamed { ipam[anyCase: "Options"][NetworkRequest.option] = .text(clusterName) }
      ipam[anyCase: "Config"] = .list([.object(["Subnet": .text("\(subnet)")])] + pools)
    } else if givenDriver == driver {
      return nil
    }
    body[anyCase: "IPAM"] = ipam
    return try? Array(JSONCoding.compact(body))
  }
}

extension NetworkCreateInterceptor {
  init(_ settings: ProxySettings) {
    let client = APIClient(socketPath: settings.daemonSocket)
    self.init(driver: settings.driver) { () throws(DockerError) in
      do {
        let report: AllocationReport = try client.call(API.allocation)
        return (report.range, report.defaultSubnet)
      } catch {
        throw DockerError(503, "\(error)")
      }
    } claim: { (request) throws(DockerError) in
      do { return try client.call(API.claimNetwork, request) } catch {
        throw DockerError(503, "\(error)")
      }
    }
    keepGatewayBridgeOut = settings.docker.createGatewayBridge
    existingDriver = { name in
      // Docker also finds a network by the start of its ID.
      guard let network = try? settings.docker.network(name), network.Name == name else {
        return nil
      }
      return network.Driver
    }
  }
}

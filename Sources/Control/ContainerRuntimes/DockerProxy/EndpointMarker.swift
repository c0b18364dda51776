// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ContainerRuntimeAPI
import DockerClient
import FoundationEssentials
import Inet

/// Gives new endpoints on Weft networks an `AddressMark`, so that containers keep their addresses.
struct EndpointMarker {
  /// Returns nil if the network takes no mark.
  let reserve: (AddressReservationRequest) throws -> IPv4Address?
  /// Returns the name of a network that may be given by its ID.
  var networkName: (String) -> String = { $0 }
  /// Whether Weft allocates the addresses of a network.
  var isAllocating: (String) -> Bool = { _ in true }

  /// Leaves the user's own addresses alone, and lets weftd judge a mark copied from another
  /// container. With `isOfCopy`, an address may be what a tool has kept of a mark.
  func mark(
    _ endpoint: JSONValue, _ request: AddressReservationRequest, isOfCopy: Bool,
    warnings: inout [String]
  ) -> JSONValue {
    var (endpoint, request): (JSONValue, AddressReservationRequest) = (endpoint, request)
    let isCopy: Bool = endpoint["DriverOpts"][AddressMark.option] != .null
    let wanted: JSONValue = endpoint[anyCase: "IPAMConfig"]
    let hasAddress: Bool = ["IPv4Address", "IPv6Address"].contains {
      wanted[anyCase: $0].string?.isEmpty == false
    }
    // The driver recognises a container by its MAC address, which a corrected mark would lose.
    let hasMAC: Bool = endpoint[anyCase: "MacAddress"].string?.isEmpty == false
    guard isCopy || !hasAddress && !hasMAC else {
      if hasAddress, !isOfCopy, isAllocating(request.network) {
        endpoint["DriverOpts"][AddressMark.fixedOption] = .text("true")
      }
      return endpoint
    }
    request.copied = IPv4Address(wanted[anyCase: "IPv4Address"].string ?? "")
    var address: IPv4Address?
    do {
      address = try reserve(request)
      guard address != nil || isCopy else { return endpoint }
    } catch {
      // weftd judges a copied address again at the start.
      if request.copied != nil { return endpoint }
      // weftd completes the mark when the container first stops.
      warnings.append("no address is reserved in \(request.network) yet: \(error)")
    }
    return AddressMark.marking(endpoint, name: request.name, address: address)
  }

  /// Returns the new body of a request to connect a container; nil to forward it unchanged.
  func rewrite(connect bytes: [UInt8], to network: String, _ settings: ProxySettings) -> [UInt8]? {
    guard var body = try? JSONCoding.decode(JSONValue.self, from: Data(bytes)),
      let given = body[anyCase: "Container"].string,
      isAllocating(network),
      let container: JSONValue = try? settings.docker.get(
        "/containers/\(FormParameters.encoded(given))/json"),
      let name = container["Name"].string?.trimmingPrefix("/")
    else { return nil }
    let request = AddressReservationRequest(
      network: network, name: DockerName.permanent(String(name)), container: container["Id"].string)
    // Docker's response has no place for warnings.
    var warnings: [String] = []
    let endpoint: JSONValue = body[anyCase: "EndpointConfig"]
    // Only settings that come from an inspection have the network's ID.
    let isOfCopy: Bool = endpoint["NetworkID"].string?.isEmpty == false
    body[anyCase: "EndpointConfig"] = mark(
      endpoint, request, isOfCopy: isOfCopy, warnings: &warnings)
    return try? Array(JSONCoding.compact(body))
  }
}

extension EndpointMarker {
  init(_ settings: ProxySettings) {
    let client = APIClient(socketPath: settings.daemonSocket)
    self.init { request in
      do throws(APIClientError) {
        return try client.call(API.reserveDockerAddress, request).first
      } catch {
        // An older weftd reserves no addresses.
        guard case .refused(status: 404, _) = error else { throw error }
        return nil
      }
    }
    // Docker itself refuses a request for a network that cannot be inspected.
    isAllocating = { (try? settings.docker.network($0))?.IPAM?["Driver"] == .text(settings.driver) }
    networkName = {
      $0.allSatisfy(\.isHexDigit) ? (try? settings.docker.network($0))?.Name ?? $0 : $0
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ContainerRuntimeAPI
import Inet

/// Request bodies of the Docker plugin protocol, reduced to the fields that Weft uses.
enum DockerPluginRequest {
  /// The body of `IpamDriver.RequestPool`.
  struct Pool: Decodable {
    let AddressSpace: String?
    let Pool: String?
    let SubPool: String?
    let V6: Bool?
    /// The values of `--ipam-opt`.
    let Options: [String: String]?
  }

  /// The body of `IpamDriver.RequestAddress` and `ReleaseAddress`.
  struct Address: Decodable {
    struct AddressOptions: Decodable {
      let mac: String?
      /// The container's name, since Docker 29.
      let name: String?

      private enum CodingKeys: String, CodingKey {
        case mac = "com.docker.network.endpoint.macaddress"
        case name = "com.docker.network.endpoint.name"
      }
    }

    let PoolID: String
    let Address: String?
    let Options: AddressOptions?
  }

  /// The body of `NetworkDriver.CreateNetwork` and `DeleteNetwork`.
  struct Network: Decodable {
    struct IPAMData: Decodable {
      let AddressSpace: String?
      /// The gateway's address in CIDR notation.
      let Gateway: String?
      let Pool: String
    }

    struct CreateOptions: Decodable {
      let isInternal: Bool?
      /// The driver options from `docker network create -o`.
      let given: [String: String]?

      private enum CodingKeys: String, CodingKey {
        case isInternal = "com.docker.network.internal"
        case given = "com.docker.network.generic"
      }
    }

    let NetworkID: String
    let Options: CreateOptions?
    let IPv4Data: [IPAMData]?
    let IPv6Data: [IPAMData]?
  }

  /// The body of `NetworkDriver.AllocateNetwork`.
  struct SwarmNetwork: Decodable {
    let Options: [String: String]?
  }

  /// The body of `NetworkDriver.CreateEndpoint`, `Join`, `Leave` and `DeleteEndpoint`.
  struct Endpoint: Decodable {
    struct InterfaceAddresses: Decodable {
      let Address: String?
      let MacAddress: String?
    }

    let NetworkID: String?
    let EndpointID: String
    let SandboxKey: String?
    let Interface: InterfaceAddresses?
    /// Docker's built-in options and the values of `--driver-opt`.
    let Options: [String: JSONValue]?

    /// The value of `--dns`.
    var dnsServers: [UnderlayAddress] {
      Options?["com.docker.network.endpoint.dnsservers"]?.elements
        .compactMap { UnderlayAddress($0.string ?? "") } ?? []
    }

    var interfaceName: String? { Options?[DockerInterfaceName.option]?.string }

    /// `isSwarms` means that a Swarm manager owns the address.
    func endpoint(isSwarms: Bool = false) throws(ServiceError) -> DockerEndpoint {
      guard let endpoint = DockerEndpoint(EndpointID, isSwarms: isSwarms) else {
        throw ServiceError(.invalidRequest, "invalid endpoint ID '\(EndpointID.prefix(64))'")
      }
      return endpoint
    }
  }
}

/// Response bodies of the Docker plugin protocol.
enum DockerPluginResponse {
  struct Empty: Encodable {}

  /// The response to `Plugin.Activate`.
  struct Activation: Encodable {
    let Implements = ["NetworkDriver", "IpamDriver"]
  }

  /// The response to `NetworkDriver.GetCapabilities`. Connectivity is global in either scope.
  struct NetworkCapabilities: Encodable {
    let Scope: String
    let ConnectivityScope = "global"
  }

  /// The response to `IpamDriver.GetCapabilities`. Allocations are keyed by MAC address.
  struct AddressCapabilities: Encodable {
    let RequiresMACAddress = true
    let RequiresRequestReplay = false
  }

  /// The response to `IpamDriver.GetDefaultAddressSpaces`.
  struct AddressSpaces: Encodable {
    /// Identifies networks that use Weft's IPAM driver.
    static let local = "weftlocal"
    /// The address space that Swarm managers use.
    static let global: String = "weftglobal"

    let LocalDefaultAddressSpace = local
    let GlobalDefaultAddressSpace = global
  }

  /// The response to `IpamDriver.RequestPool`.
  struct Pool: Encodable {
    let PoolID: String
    let Pool: String
    let Data: [String: String]
  }

  /// The response to `IpamDriver.RequestAddress`.
  struct Address: Encodable {
    let Address: String
    let Data: [String: String] = [:]
  }

  /// The response to `NetworkDriver.AllocateNetwork`.
  struct Options: Encodable {
    let Options: [String: String]
  }

  /// The response to `NetworkDriver.EndpointOperInfo`.
  struct EndpointInfo: Encodable {
    let Value: [String: String] = [:]
  }

  /// The response to `NetworkDriver.CreateEndpoint`. Contains only values that Docker did not
  /// supply.
  struct Endpoint: Encodable {
    struct Interface: Encodable {
      var Address: String?
      let MacAddress: String?
    }

    let Interface: Interface?
  }

  /// The response to `NetworkDriver.Join`.
  struct Join: Encodable {
    struct InterfaceNames: Encodable {
      let SrcName: String
      let DstPrefix: String
    }

    struct Route: Encodable {
      let Destination: String
      /// 1 means an on-link route without a next hop.
      let RouteType: Int = 1
    }

    /// Nil if the interface is already in the container.
    let InterfaceName: InterfaceNames?
    let StaticRoutes: [Route]
    /// The VLAN's default gateway. If empty, external traffic uses Docker's gateway bridge.
    var Gateway: String = ""
    var DisableGatewayService: Bool = false
  }
}

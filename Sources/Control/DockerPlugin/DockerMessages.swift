// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// The bodies of Docker's requests, with what is read of them.
enum DockerRequest {
  /// `IpamDriver.RequestPool`.
  struct Pool: Decodable {
    let addressSpace: String?
    let pool: String?
    let subPool: String?
    let isIPv6: Bool?

    private enum CodingKeys: String, CodingKey {
      case addressSpace = "AddressSpace"
      case pool = "Pool"
      case subPool = "SubPool"
      case isIPv6 = "V6"
    }
  }

  /// `IpamDriver.RequestAddress` and `ReleaseAddress`.
  struct Address: Decodable {
    struct Options: Decodable {
      let mac: String?

      private enum CodingKeys: String, CodingKey {
        case mac = "com.docker.network.endpoint.macaddress"
      }
    }

    let poolID: String
    let address: String?
    let options: Options?

    private enum CodingKeys: String, CodingKey {
      case poolID = "PoolID"
      case address = "Address"
      case options = "Options"
    }
  }

  /// `NetworkDriver.CreateNetwork` and `DeleteNetwork`.
  struct Network: Decodable {
    struct IPAMData: Decodable {
      let AddressSpace: String?
      /// With the length of the prefix.
      let Gateway: String?
      let Pool: String
    }

    struct CreateOptions: Decodable {
      let isInternal: Bool?
      /// What stood behind `-o`.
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

  /// `NetworkDriver.AllocateNetwork`.
  struct SwarmNetwork: Decodable {
    let Options: [String: String]?
  }

  /// `NetworkDriver.CreateEndpoint`, `Join`, `Leave` and `DeleteEndpoint`.
  struct Endpoint: Decodable {
    struct Interface: Decodable {
      let address: String?
      let mac: String?

      private enum CodingKeys: String, CodingKey {
        case address = "Address"
        case mac = "MacAddress"
      }
    }

    let networkID: String?
    let endpointID: String
    let sandboxKey: String?
    let interface: Interface?
    /// Docker's own, and those of `--driver-opt`.
    let options: [String: JSONValue]?

    private enum CodingKeys: String, CodingKey {
      case networkID = "NetworkID"
      case endpointID = "EndpointID"
      case sandboxKey = "SandboxKey"
      case interface = "Interface"
      case options = "Options"
    }
  }
}

/// The bodies of our answers.
enum DockerResponse {
  /// An answer without anything in it.
  struct Empty: Encodable {}

  /// `Plugin.Activate`.
  struct Activation: Encodable {
    let Implements = ["NetworkDriver", "IpamDriver"]
  }

  /// `NetworkDriver.GetCapabilities`: whoever knows a network, it reaches other hosts.
  struct NetworkCapabilities: Encodable {
    let Scope: String
    let ConnectivityScope = "global"
  }

  /// `IpamDriver.GetCapabilities`: an address is kept by the hardware address.
  struct AddressCapabilities: Encodable {
    let RequiresMACAddress = true
    let RequiresRequestReplay = false
  }

  /// `IpamDriver.GetDefaultAddressSpaces`.
  struct AddressSpaces: Encodable {
    /// By it a network is known whose addresses are ours.
    static let local = "weftlocal"
    /// In it a swarm's manager asks.
    static let global: String = "weftglobal"

    let LocalDefaultAddressSpace = local
    let GlobalDefaultAddressSpace = global
  }

  /// `IpamDriver.RequestPool`.
  struct Pool: Encodable {
    let PoolID: String
    let Pool: String
    let Data: [String: String]
  }

  /// `IpamDriver.RequestAddress`.
  struct Address: Encodable {
    let Address: String
    let Data: [String: String] = [:]
  }

  /// `NetworkDriver.AllocateNetwork`.
  struct Options: Encodable {
    let Options: [String: String]
  }

  /// `NetworkDriver.EndpointOperInfo`.
  struct EndpointInfo: Encodable {
    let Value: [String: String] = [:]
  }

  /// `NetworkDriver.CreateEndpoint`, with what Docker did not say itself.
  struct Endpoint: Encodable {
    struct Interface: Encodable {
      var Address: String?
      let MacAddress: String?
    }

    let Interface: Interface?
  }

  /// `NetworkDriver.Join`.
  struct Join: Encodable {
    struct InterfaceNames: Encodable {
      let SrcName: String
      let DstPrefix: String
    }

    struct Route: Encodable {
      let Destination: String
      /// By the interface itself, without a gateway.
      let RouteType: Int = 1
    }

    /// Nil if the interface is in its container already.
    let InterfaceName: InterfaceNames?
    let StaticRoutes: [Route]
    /// What is elsewhere goes by Docker's own bridge, but from a VLAN.
    var Gateway: String = ""
    var DisableGatewayService: Bool = false
  }
}

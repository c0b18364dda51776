// SPDX-License-Identifier: Apache-2.0

package import APICore

// Finds containers that Weft's setup affects. Without a running Docker there are none.
extension DockerClient {
  /// Returns the names of the containers that publish a port on all IPv4 addresses, and that run
  /// or have a restart policy.
  package func containers(publishing port: UInt16) -> [String] {
    list("?all=1").map(inspect).filter { container in
      let policy: String = container["HostConfig"]["RestartPolicy"]["Name"].string ?? ""
      guard container["State"]["Running"] == .flag(true) || !["", "no"].contains(policy),
        case .object(let bindings) = container["HostConfig"]["PortBindings"]
      else { return false }
      return bindings.values.flatMap(\.elements).contains {
        $0["HostPort"].string == "\(port)" && ["", "0.0.0.0"].contains($0["HostIp"].string ?? "")
      }
    }.map(Self.name)
  }

  /// Disconnects running containers from the local networks of a driver. Returns a message for
  /// each endpoint.
  ///
  /// Docker retries each call to an absent driver for 15 s, and needs several to stop a container.
  package func disconnectContainers(fromDriver driver: String) -> [String] {
    let networks: [JSONValue] = (try? get("/networks")) ?? []
    let containers: [JSONValue] = networks.isEmpty ? [] : list("")
    var messages: [String] = []
    for network in networks
    where network["Driver"] == .text(driver) && network["Scope"] == .text("local") {
      guard let name = network["Name"].string, let id = network["Id"].string else { continue }
      for summary in containers where summary["NetworkSettings"]["Networks"][name] != .null {
        let endpoint: String = "\(Self.name(of: inspect(summary))) from the Docker network \(name)"
        do {
          _ = try send("POST", "/networks/\(id)/disconnect", .object(["Container": summary["Id"]]))
          messages.append("disconnected \(endpoint)")
        } catch {
          messages.append("cannot disconnect \(endpoint): \(error.message); remove the container")
        }
      }
    }
    return messages
  }

  package func list(_ query: String) -> [JSONValue] { (try? get("/containers/json" + query)) ?? [] }

  package func inspect(_ summary: JSONValue) -> JSONValue {
    (try? get("/containers/\(summary["Id"].string ?? "")/json")) ?? .null
  }

  package static func name(of container: JSONValue) -> String {
    String((container["Name"].string ?? "").trimmingPrefix("/"))
  }
}

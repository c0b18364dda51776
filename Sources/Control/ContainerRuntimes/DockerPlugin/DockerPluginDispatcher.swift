// SPDX-License-Identifier: Apache-2.0

import APICore
package import ControlPlane
package import FoundationEssentials
package import Logging

/// Dispatches Docker plugin requests to the network and IPAM drivers.
package struct DockerPluginDispatcher: Sendable {
  /// The libnetwork driver scope. Each scope has its own socket.
  package enum Scope: String, Sendable {
    /// Networks are local to one Docker engine.
    case local
    /// Networks are managed by Swarm, which accepts only managed plugins.
    case global
  }

  let networks: NetworkDriver
  let fixed: StaticIPReservations
  /// Attaches the proxy's containers. Set after initialisation because it depends on the driver.
  package var watcher: ContainerWatcher?
  private let ipamDriver: IPAMDriver
  private let logger: Logger

  /// Restores the networks stored in `records`.
  package init(
    _ control: ControlPlane, records: SavedDockerPluginState, logger: Logger,
    random: @escaping @Sendable () -> UInt64
  ) {
    self.logger = logger
    networks = NetworkDriver(control, networks: records.networks, logger: logger)
    fixed = StaticIPReservations(control)
    ipamDriver = IPAMDriver(control: control, fixed: fixed, random: random)
  }

  /// Returns the JSON response to a request, which also carries any error.
  package func respond(to path: String, _ body: Data, in scope: Scope) async -> Data {
    let path: Substring = path.dropFirst()
    do {
      return try JSONCoding.compact(try await answer(to: path, body, in: scope))
    } catch {
      // Docker shows the message verbatim.
      let reason: String =
        error is DecodingError ? "the request cannot be read" : ServiceError.text(of: error)
      logger.warning("refused", metadata: ["request": "\(path)", "reason": "\(reason)"])
      // Docker reads IPAM and network driver errors from different fields.
      let refusal = [path.hasPrefix("IpamDriver.") ? "Error" : "Err": reason]
      return (try? JSONCoding.compact(refusal)) ?? Data()
    }
  }

  private func answer(
    to path: Substring, _ body: Data, in scope: Scope
  ) async throws -> any Encodable {
    func read<Value: Decodable>() throws -> Value { try JSONCoding.decode(Value.self, from: body) }
    switch path {
    case "Plugin.Activate": return DockerPluginResponse.Activation()
    case "NetworkDriver.GetCapabilities":
      return DockerPluginResponse.NetworkCapabilities(Scope: scope.rawValue)
    case "NetworkDriver.AllocateNetwork": return try await networks.allocate(read())
    case "NetworkDriver.CreateNetwork": try await networks.create(read(), in: scope)
    case "NetworkDriver.DeleteNetwork":
      let request: DockerPluginRequest.Network = try read()
      try await networks.forget(request.NetworkID)
    case "NetworkDriver.CreateEndpoint":
      if let answer = try await watcher?.prepare(endpoint: read()) { return answer }
      try await fixed.checkSubstitution(of: read())
      return try await networks.create(endpoint: read())
    case "NetworkDriver.EndpointOperInfo":
      // Docker asks after it has written /etc/hosts, and before it starts the process.
      if let joined = try await networks.takeJoined(read()) {
        await watcher?.unmapHostsEntry(for: joined.address, of: joined.container)
      }
      return DockerPluginResponse.EndpointInfo()
    case "NetworkDriver.Join":
      if let answer = try await watcher?.join(read()) { return answer }
      return try await join(read(), in: scope)
    case "NetworkDriver.DeleteEndpoint":
      try await watcher?.drop(endpoint: read())
      try await networks.delete(endpoint: read())
      try await watcher?.noteDeletion(of: read())
    case "NetworkDriver.FreeNetwork", "NetworkDriver.Leave", "NetworkDriver.DiscoverNew",
      "NetworkDriver.DiscoverDelete", "NetworkDriver.ProgramExternalConnectivity",
      "NetworkDriver.RevokeExternalConnectivity", "IpamDriver.ReleasePool":
      break
    case "IpamDriver.GetCapabilities": return DockerPluginResponse.AddressCapabilities()
    case "IpamDriver.GetDefaultAddressSpaces": return DockerPluginResponse.AddressSpaces()
    case "IpamDriver.RequestPool":
      return try await ipamDriver.pool(read(), in: scope, beside: networks.subnets)
    case "IpamDriver.RequestAddress":
      return try await ipamDriver.address(read(), among: networks.subnets)
    case "IpamDriver.ReleaseAddress": try await ipamDriver.release(read())
    default: throw ServiceError(.notFound, "this version of Weft does not support \(path)")
    }
    return DockerPluginResponse.Empty()
  }

  private func join(
    _ request: DockerPluginRequest.Endpoint, in scope: Scope
  ) async throws -> DockerPluginResponse.Join {
    let container: DockerLabelReader.StartingContainer? = try await watcher?.identify(
      joining: request)
    await networks.identify(request, as: container)
    let response: DockerPluginResponse.Join = try await networks.join(request, in: scope)
    if let container, let sandbox = request.SandboxKey {
      await watcher?.announce(container, joining: request)
      await watcher?.recordNetworks(
        ofStarting: container, servers: networks.servers(of: request), in: sandbox)
    }
    await watcher?.holdStart(of: container?.identifier, in: request.SandboxKey)
    return response
  }
}

extension ServiceError {
  /// The message of `error`. For an invalid option it includes the accepted values, because Docker
  /// passes on a single line of text.
  static func text(of error: any Error) -> String {
    error is RequestValidationError ? "\(error)" : ServiceError(error).message
  }
}

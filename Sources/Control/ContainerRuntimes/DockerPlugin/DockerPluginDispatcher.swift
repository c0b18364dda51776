// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerComponents
package import FoundationEssentials
import Logging

/// Dispatches Docker plugin requests to the network and IPAM drivers.
package struct DockerPluginDispatcher: Sendable {
  /// The libnetwork driver scope. Each scope has its own socket.
  package enum Scope: String, Sendable {
    /// Networks are local to one Docker engine.
    case local
    /// Networks are managed by Swarm, which accepts only managed plugins.
    case global
  }

  private let watcher: ContainerWatcher
  private let networks: NetworkDriver
  private let ipamDriver: IPAMDriver
  private let logger: Logger

  package init(_ watcher: ContainerWatcher, random: @escaping @Sendable () -> UInt64) {
    (self.watcher, networks, logger) = (watcher, watcher.networks, watcher.logger)
    ipamDriver = IPAMDriver(watcher: watcher, random: random)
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
      let field: String = path.hasPrefix("IpamDriver.") ? "Error" : "Err"
      // A dictionary of strings can always be encoded.
      return (try? JSONCoding.compact([field: DockerContainers.refusalPrefix + reason])) ?? Data()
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
      if let answer = try await watcher.prepare(endpoint: read()) { return answer }
      return try await networks.create(endpoint: read())
    case "NetworkDriver.EndpointOperInfo":
      // Docker asks after it has written /etc/hosts, and before it starts the process.
      if let joined = try await networks.takeJoined(read()) {
        await watcher.unmapHostsEntry(for: joined.address, of: joined.container)
      }
      return DockerPluginResponse.EndpointInfo()
    case "NetworkDriver.Join":
      if let answer = try await watcher.join(read()) { return answer }
      return try await join(read(), in: scope)
    case "NetworkDriver.DeleteEndpoint":
      try await networks.delete(endpoint: read())
      try await watcher.noteDeletion(of: read())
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
    let (container, networkCount) = await watcher.container(joining: request)
    await networks.identify(request, as: container, networkCount: networkCount)
    let response: DockerPluginResponse.Join = try await networks.join(request, in: scope)
    await watcher.holdStart(of: container.fullID, in: request.SandboxKey)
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

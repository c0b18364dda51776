// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import Membership
import APICore
import APIServer
import ControlPlane
import Flows
import FoundationEssentials
package import Inet
package import Logging
import MeshComponents
import Policy
import Queries
import ServiceAPI

extension ObservedService {
  /// Returns a JSON response or a failure for each selected host.
  func ask(_ query: ClusterQuery) async throws -> [HostAnswer<Data>] {
    let known: ClusterHosts = await control.clusterHosts()
    let isOpen: Bool = await !control.isMeshAuthenticated
    let hosts: [PeerReference] = try query.select(from: known.all, living: known.living)
    let request: RemoteRequest = try query.request(for: known.local)
    let asked: Set<PeerName> = isOpen ? [] : known.connected.intersection(hosts.map(\.name))
    let requests: [PeerName: RemoteRequest] = try asked.reduce(into: [:]) {
      $0[$1] = try query.request(for: $1)
    }
    async let remote = queries.ask(requests, skipsSilent: query.skipsSilentHosts == true)
    let own: RemoteResponse? =
      hosts.contains { $0.name == known.local }
      ? await RemoteRequestHandler(self).respond(to: request, under: .local) : nil
    var results: [PeerName: Result<RemoteResponse, HostFailure>] = await remote
    results[known.local] = own.map { .success($0) }
    return hosts.sorted { ($0.nickname, $0.name) < ($1.nickname, $1.name) }.map { host in
      HostAnswer(
        host, isLocal: host.name == known.local,
        results[host.name]?.flatMap(\.json) ?? .failure(isOpen ? .openMesh : .disconnected))
    }
  }

  /// Handles the query messages of other hosts until the task is cancelled.
  ///
  /// `onConnect` is called for a peer that has joined, or whose daemon has started anew.
  package func serveQueries(logger: Logger, onConnect: (PeerName) async -> Void) async {
    let handler = RemoteRequestHandler(self)
    for await item in await control.queryInbox {
      switch item {
      case .peersJoined(let peers):
        if await control.isMeshAuthenticated { await queries.greet(peers) }
        for peer in peers { await onConnect(peer) }
      case .peersLost(let peers): await queries.forget(peers)
      case .messageOfLimitedHost(let payload, let peer):
        await queries.receive(payload, from: peer) { [control] request in
          let networks: [String] = await control.networks(grantedTo: peer).map {
            ContainerListRequest.word(for: $0.name, at: $0.subnet)
          }
          guard let allowed = request.confined(to: networks, of: peer) else {
            return RemoteResponse(
              refusal:
                networks.isEmpty
                ? "this limited host has no network; see `weft limit`"
                : "shows a limited host only the Docker socket's list of its networks"
            )
          }
          let policy = await RemoteAccessPolicy(
            access: control.peerAccess, isMeshAuthenticated: true)
          return await handler.respond(to: allowed, under: policy)
        }
      case .message(let payload, let peer):
        if QueryExchange.isGreeting(payload) { await onConnect(peer) }
        await queries.receive(payload, from: peer) { [control] request in
          let policy = await RemoteAccessPolicy(
            access: control.peerAccess, isMeshAuthenticated: control.isMeshAuthenticated)
          let capture: RequestMetadata = API.startCapture.metadata
          if policy.refusal(of: capture) == nil, handler.route(of: request)?.path == capture.path {
            logger.notice("capture requested", metadata: ["by": "\(peer)"])
          }
          return await handler.respond(to: request, under: policy)
        }
      }
    }
  }

  /// Resolves a name in the same order as `weft why`.
  func locate(_ word: String, for client: String?) async -> [LocationReport] {
    let labels: FlowDisplayNames = await control.completeFlowLabels()
    let name: String = await context.resolvingDockerNames(
      in: PolicyTestRequest(from: word, to: word, port: "")
    ).from
    let records: [IPv4Address] = ((try? await control.lookUp(name)) ?? []).compactMap {
      IPv4Address($0)
    }
    var addresses: [IPv4Address] =
      IPv6Address(name).map { [labels.embedded(in: $0)] } ?? labels.addresses(called: name)
    let service: String? =
      client != nil || addresses.isEmpty
      ? labels.balancedService(called: name, by: client ?? "") : nil
    if let service {
      addresses = (try? await control.balancedService(service))?.replicas.map(\.address) ?? []
    } else if addresses.isEmpty {
      addresses = records.isEmpty ? labels.addresses(ofHost: name) : records
    }
    return addresses.compactMap { address in
      guard let owner = labels.owner(of: address), let host: PeerName = owner.peer else {
        return nil
      }
      let kind: LocationReport.Kind = service != nil ? .replica : owner.isHost ? .host : .container
      let isPublished: Bool =
        kind != .container || !owner.isLocal || !records.isEmpty || owner.workload?.fullName == name
      return LocationReport(
        kind,
        labels.subnets(at: address).first { $0.address == address }
          ?? IPv4Prefix(address, clamping: 32),
        host: host, local: owner.isLocal,
        isNameShared: UnderlayAddress(word) != nil || name == word && isPublished)
    }
  }
}

extension RemoteRequestHandler {
  fileprivate func respond(
    to request: RemoteRequest, under policy: RemoteAccessPolicy
  ) async -> RemoteResponse {
    guard let reason: String = policy.refusal(of: route(of: request)) else {
      return await respond(to: request)
    }
    return RemoteResponse(refusal: reason)
  }
}

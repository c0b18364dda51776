// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import APIServer
internal import Components
internal import ControlPlane
internal import DNSAPI
internal import DockerPlugin
import Flows
internal import ForwardingAPI
internal import HTTPServer
internal import HostAPI
internal import HostNetwork
internal import IPAMAPI
internal import Inet
import KubernetesAPI
internal import Mesh
internal import MeshAPI
internal import Observing
internal import Podman
import Policy
import Queries
internal import ServiceAPI
internal import StatusAPI
internal import Store

/// Adapts the control plane to the API's service protocols, converting errors to `ServiceError`.
struct ControlPlaneAPIAdapter: DockerPluginBackend {
  let control: ControlPlane
  let recorder: FlowRecorder
  let capturer: PacketCapturer
  let podman: PodmanWatcher
  let queries: QueryExchange
  /// Why the configured kernel fast path is unavailable.
  let fastPathBlocker: String?
  /// Nil if the web UI is disabled.
  var pageAccess: WebUIAccess?
  /// The results of the periodic host checks.
  var hostProblems: HostProblemMonitor?
  var doctor: HostCheckRunner?
  /// The container watcher and the path of daemon.json; nil if Docker integration is disabled.
  var docker: (watch: ContainerWatcher, settings: String)?
  let outages = AuxiliaryServerErrors()
  let limitLog = RecentlyLimitedClients()

  func detach(_ request: DetachRequest) async throws(ServiceError) -> [AttachmentReport] {
    do {
      return try await control.detach(request)
    } catch {
      throw error.serviceError
    }
  }

  func attachments() async -> [AttachmentReport] {
    let reports = await control.attachmentReports()
    return await docker?.watch.identified(reports) ?? reports
  }

  func status() async -> StatusReport {
    var report = await control.statusReport()
    if let fastPathBlocker { report.fastPath = FastPathReport(reason: fastPathBlocker) }
    report.problems += outages.problems + (await hostProblems?.current() ?? [])
    report.problems += limitLog.problems + (await recorder.problems)
    if await control.isReset { report.problems.append(ControlPlane.resetNotice) }
    report.problems += await podman.problems()
    report.docker = docker != nil
    if let docker { report.problems += await docker.watch.problems(settings: docker.settings) }
    return report
  }

  func macs() async -> [MACReport] { await control.macReports() }

  func meshReport() async -> MeshReport? { await control.meshReport() }

  func security() async -> [PeerName: EncryptionReport] { await control.securityReports() }

  func connect(_ request: ConnectRequest) async throws(ServiceError) {
    do {
      try await control.connect(request.targets, isReplacing: request.isReplacing)
    } catch {
      throw error.serviceError
    }
  }

  func forget(_ request: ForgetRequest) async throws(ServiceError) {
    do {
      try await control.forget(request.targets)
    } catch {
      throw error.serviceError
    }
  }

  // MARK: Addresses

  func allocation() async -> AllocationReport? { await control.allocationReport() }

  func holders() async -> [AddressOwnerReport] { await control.holderReports() }

  func addresses(of holder: String) async -> [IPv4Prefix] { await control.addresses(of: holder) }

  func allocate(
    _ subnet: IPv4Prefix?, for holder: String
  ) async throws(ServiceError) -> IPv4Prefix {
    do { return try await control.allocate(subnet, for: holder) } catch {
      throw error.serviceError
    }
  }

  func claim(_ address: IPv4Prefix, for holder: String) async throws(ServiceError) {
    do { try await control.claim(address, holder: holder) } catch { throw error.serviceError }
  }

  func release(
    _ address: IPv4Address?, of holder: String
  ) async throws(ServiceError) -> [IPv4Prefix] {
    do { return try await control.release(address, of: holder) } catch {
      throw error.serviceError
    }
  }

  func prime() async throws(ServiceError) {
    do { try await control.prime() } catch { throw error.serviceError }
  }

  func takeOver(_ peer: String) async throws(ServiceError) -> RangeTakeoverReport {
    do { return try await control.takeOver(peer) } catch { throw error.serviceError }
  }

  func leave(isForced: Bool) async throws(ServiceError) -> PeerReference? {
    do throws(ControlPlaneError) {
      let heir: PeerReference? = try await control.reset(isForced: isForced)
      try await control.keep(record: PersistedPeerName.removal)
      for path in await control.releaseKeyFiles() {
        do { try HostReset.setAside(path) } catch { throw .notSaved("cannot rename \(path)") }
      }
      return heir
    } catch {
      throw error.serviceError
    }
  }

  func expose(_ request: ExposeHostRequest) async throws(ServiceError) -> [IPv4Prefix] {
    do { return try await control.expose(request) } catch { throw error.serviceError }
  }

  // MARK: DNS

  func namesOverview() async -> DNSStatusReport? { await control.namesOverview() }

  func names(withRemoved: Bool) async -> DNSStatusReport? {
    await control.namesReport(withRemoved: withRemoved)
  }

  func addNames(_ request: DNSRecordRequest) async throws(ServiceError) -> [DNSEntryReport] {
    var resolved = await docker?.watch.resolved(request) ?? request
    if resolved != request { resolved.hostname = request.hostname ?? request.container }
    do { return try await control.addNames(resolved) } catch { throw error.serviceError }
  }

  func removeNames(_ request: DNSRecordRequest) async throws(ServiceError) -> Int {
    let request = await docker?.watch.resolved(request) ?? request
    do { return try await control.removeNames(request) } catch { throw error.serviceError }
  }

  // MARK: Docker

  func watch() throws(ServiceError) -> ContainerWatcher {
    guard let docker else {
      throw ServiceError(
        .notFound,
        "Docker integration is disabled; add a [docker] section to the configuration and restart "
          + "weftd, or specify the container with --netns or --pid")
    }
    return docker.watch
  }

  func nameService() async -> (addresses: [IPv4Prefix], domain: String)? {
    await control.nameService()
  }

  func addAlias(_ request: DNSRecordRequest) async throws(ServiceError) {
    do { _ = try await control.addNames(request, isCommon: false) } catch {
      throw error.serviceError
    }
  }

  func record(_ options: ResolverOptions, inNamespaces paths: [String]) async {
    await control.record(options, inNamespaces: paths)
  }

  func recordDocker(servers: [IPv4Address], isAskedOnHost: Bool) async {
    await control.recordDocker(servers: servers, isAskedOnHost: isAskedOnHost)
  }

  func introduce(_ namespaces: [String], labels: [String: String]) async {
    await control.introduce(namespaces, labels: labels)
  }

  func hasRoute(into subnet: IPv4Prefix) async -> Bool { await control.hasRoute(into: subnet) }

  func checkNames(_ hostnames: [String]) async throws(ServiceError) {
    do { try await control.checkNames(hostnames) } catch { throw error.serviceError }
  }

  func check(_ vlan: VLAN) async throws(ServiceError) {
    do { try await control.check(vlan) } catch { throw error.serviceError }
  }

  func keep(
    network: SavedDockerPluginState.Network?, as identifier: String
  ) async throws(ServiceError) {
    let change = StoreChange(.dockerNetwork, identifier, network)
    do { try await control.keep(record: change) } catch { throw error.serviceError }
  }

  func keep(
    container: SavedDockerPluginState.Container?, as identifier: String
  ) async throws(ServiceError) {
    let change = StoreChange(.dockerContainer, identifier, container)
    do { try await control.keep(record: change) } catch { throw error.serviceError }
  }

  func keep(labels: ContainerDeclaration?, as identifier: String) async throws(ServiceError) {
    let change = StoreChange(.dockerLabels, identifier, labels)
    do { try await control.keep(record: change) } catch { throw error.serviceError }
  }

  private func endpoint(
    _ identifier: String, isSwarms: Bool = false
  ) throws(ServiceError) -> DockerEndpoint {
    guard let endpoint = DockerEndpoint(identifier, isSwarms: isSwarms) else {
      throw ServiceError(.invalidRequest, "invalid endpoint ID '\(identifier.prefix(64))'")
    }
    return endpoint
  }

  func join(
    _ identifier: String, _ request: AttachRequest, isSwarms: Bool, mtu: Int?
  ) async throws(ServiceError) -> (name: String, prefix: String) {
    let endpoint = try endpoint(identifier, isSwarms: isSwarms)
    do { try await control.join(endpoint, request, mtu: mtu) } catch { throw error.serviceError }
    return (endpoint.containerEnd, endpoint.interfacePrefix)
  }

  func leave(_ identifier: String) async throws(ServiceError) {
    let endpoint = try endpoint(identifier)
    do { try await control.leave(endpoint) } catch { throw error.serviceError }
  }
}

extension ControlPlaneAPIAdapter: ServiceReporting, FlowMonitoringService {
  func balancedServices() async -> [BalancedServiceReport] { await control.balancedServices() }

  func kubernetesServices() async -> [KubernetesServiceReport] {
    await control.kubernetesServices()
  }

  func flowSummary(_ query: FlowQuery, recordingFor seconds: UInt64) async -> FlowQueryResponse {
    // If recording fails, the status reports the reason.
    _ = try? await recorder.sendQuery(forSeconds: seconds)
    return await recorder.summary(query)
  }

  func flowCounts() async -> FlowCounts { await recorder.counts }

  func requestSilentLinks() async { await control.requestSilentLinks() }
}

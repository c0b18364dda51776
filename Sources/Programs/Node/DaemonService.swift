// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import APIServer
internal import Components
internal import Config
internal import ControlPlane
internal import DNSAPI
internal import Discovery
internal import DockerPlugin
internal import ForwardingAPI
internal import HTTPServer
internal import HostAPI
internal import IPAMAPI
internal import Inet
internal import Mesh
internal import MeshAPI
internal import Observing
internal import Podman
import Queries
internal import StatusAPI

/// The whole daemon behind its API: collects the features' routes, and adds what only the daemon
/// knows to the status.
struct DaemonService: ObservedService {
  static let routes: [APIRoute<Self>] = [
    RequestContext.routes.served { $0.context },
    ContainerWatcher.routes.served { try $0.watcher() },
    PodmanWatcher.routes.served { $0.podman },
    DiscoveryService.routes.served { $0.discovery },
    observingRoutes, reloadRoutes,
    [.on(API.checkHost) { service, _ in await service.doctor?.findings() ?? [] }],
  ].flatMap { (routes: [APIRoute<Self>]) in routes }

  private static let reloadRoutes: [APIRoute<Self>] = [
    .on(API.planReload) { service, _ in try await service.reload(isDryRun: true) },
    .on(API.reload) { service, _ in try await service.reload(isDryRun: false) },
    .on(API.reloadProgress) { service, _ in
      var progress: ReloadProgress = await service.reloads.progress
      let unapplied = await service.control.unappliedDeclarations()
      (progress.pending, progress.blocked) = (unapplied.sentences, unapplied.hasFailed)
      return progress
    },
  ]

  let context: RequestContext
  let recorder: FlowRecorder
  let capturer: PacketCapturer
  let podman: PodmanWatcher
  let queries: QueryExchange
  let discovery: DiscoveryService
  /// Why the configured kernel fast path is unavailable.
  let fastPathBlocker: String?
  /// Nil if the web UI is disabled.
  let pageAccess: WebUIAccess?
  /// The results of the periodic host checks.
  let hostProblems: HostProblemMonitor?
  /// Runs the host checks that API clients request.
  let doctor: HostCheckRunner?
  /// Nil if Docker integration is disabled.
  let docker: ContainerWatcher?
  let outages: AuxiliaryServerErrors
  let limitLog: RecentlyLimitedClients
  let closedMesh: ClosedMeshGuard?
  let lastValid: LastValidFilesKeeper?
  let drift: ConfigurationDriftMonitor?
  let reloads: ReloadCoordinator
  let refusalCounter = RefusalCounter()

  private func reload(isDryRun: Bool) async throws -> ReloadReport {
    guard await !control.isReset else {
      throw ServiceError(.conflict, ControlPlane.resetNotice, code: .hostReset)
    }
    var report: ReloadReport = try await reloads.reload(isDryRun: isDryRun)
    report.drift = await control.drift().map { "\($0.kind) \($0.name)" }
    let problems: [Problem] = await control.statusReport().problemDetails ?? []
    report.warnings += problems.filter { $0.code == .tokenMismatch }.map(\.message)
    return report
  }

  private func watcher() throws(ServiceError) -> ContainerWatcher {
    guard let docker else {
      throw ServiceError(
        .notFound,
        "Docker integration is disabled; add a [docker] section to the configuration and restart "
          + "weftd, or specify the container with --netns or --pid", code: .featureDisabled)
    }
    return docker
  }

  func status() async -> StatusReport {
    var report = await control.statusReport()
    if let fastPathBlocker { report.fastPath = FastPathReport(reason: fastPathBlocker) }
    report.add(outages.problems + (await hostProblems?.current() ?? []))
    report.add(limitLog.problems + (await recorder.problems))
    if await control.isReset {
      report.add([Problem(.hostReset, ControlPlane.resetNotice)])
    } else if let drift {
      // A reset removes the keys that the file names.
      report.add(await drift.current())
      report.add(await reloads.problems())
      report.add(await control.policiesWithoutNamespace.prefix(8).coded(.configurationWarning))
    }
    report.add(await control.containerProblems + discovery.problems)
    report.docker = docker != nil
    if let docker { report.add(await docker.problems()) }
    return report
  }

  func leave(isForced: Bool) async throws -> PeerReference? {
    let heir: PeerReference? = try await control.reset(isForced: isForced)
    try await control.save(record: PersistedPeerName.removal)
    for path in await control.releaseKeyFiles() {
      do { try HostReset.setAside(path) } catch {
        throw ControlPlaneError.notSaved("cannot rename \(path)")
      }
    }
    closedMesh?.forget()
    await onThread { lastValid?.forget() }
    return heir
  }

  func attachments() async -> [AttachmentReport] { await context.attachments() }
  func macs() async -> [MACReport] { await control.macReports() }
  func meshReport() async -> MeshReport? { await control.meshReport() }
  func security() async -> [PeerName: EncryptionReport] { await control.securityReports() }
  func allocation() async -> AllocationReport? { await control.allocationReport() }
  func holders() async -> [AddressOwnerReport] { await control.holderReports() }
  func addresses(of holder: String) async -> [IPv4Prefix] {
    await control.addresses(of: Owner(holder))
  }
  func namesOverview() async -> DNSStatusReport? { await control.namesOverview() }
  func forget(_ request: ForgetRequest) async throws { try await control.forget(request.targets) }
  func prime() async throws { try await control.prime() }

  func connect(_ request: ConnectRequest) async throws {
    try await control.connect(request.targets, isReplacing: request.isReplacing)
  }

  func allocate(_ subnet: IPv4Prefix?, for holder: String) async throws -> IPv4Prefix {
    try await control.allocate(subnet, for: Owner(holder))
  }

  func claim(_ address: IPv4Prefix, for holder: String) async throws {
    try await control.claim(address, holder: Owner(holder))
  }

  func release(_ address: IPv4Address?, of holder: String) async throws -> [IPv4Prefix] {
    try await control.release(address, of: Owner(holder))
  }

  func takeOver(_ peer: String) async throws -> RangeTakeoverReport {
    try await control.takeOver(peer)
  }

  func expose(_ request: ExposeHostRequest) async throws -> [IPv4Prefix] {
    try await control.expose(request)
  }

  func names(withRemoved: Bool) async -> DNSStatusReport? {
    await control.namesReport(withRemoved: withRemoved)
  }

  func addNames(_ request: DNSRecordRequest) async throws -> [DNSEntryReport] {
    try await context.addNames(request)
  }

  func removeNames(_ request: DNSRecordRequest) async throws -> Int {
    try await context.removeNames(request)
  }
}

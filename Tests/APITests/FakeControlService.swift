// SPDX-License-Identifier: Apache-2.0

import APICore
import APIServer
import Components
import ContainerRuntimeAPI
import ControlPlane
import DNSAPI
import ForwardingAPI
import HostAPI
import IPAMAPI
import Inet
import Mesh
import MeshAPI
import ServiceAPI
import StatusAPI

@testable import Observing

/// An in-memory `ControlService` that records requests. The real service is tested with the node.
actor FakeControlService: ControlService {
  private var byNamespace: [String: AttachmentReport] = [:]
  let refusal: ServiceError?
  let delay: Duration
  nonisolated let refusalCounter = RefusalCounter()

  private(set) var requests: [AttachRequest] = []

  private(set) var traces: [TraceRequest] = []
  private(set) var tracesEnded = 0

  private(set) var connects: [ConnectRequest] = []
  private(set) var forgets: [ForgetRequest] = []
  private let mesh: MeshReport?
  private let secured: [PeerName: EncryptionReport]

  /// Nil if IPAM is disabled.
  let allocationReport: AllocationReport?
  /// Allocated addresses by owner.
  var addresses: [String: [IPv4Prefix]] = [:]
  /// The number of IPAM requests that waited; `waitsGivenUp` counts the cancelled ones.
  var waits = 0
  var waitsGivenUp = 0

  /// Nil if DNS is disabled.
  var namesReport: DNSStatusReport?
  var nameRequests: [DNSRecordRequest] = []
  var balanceRequests: [DNSBalanceRequest] = []

  /// Refuses every change with `refusal` if there is one; answers after `delay`.
  init(
    refusal: ServiceError? = nil, delay: Duration = .zero, mesh: MeshReport? = nil,
    security: [PeerName: EncryptionReport] = [:], allocation: AllocationReport? = nil,
    names: DNSStatusReport? = nil
  ) {
    namesReport = names
    self.allocationReport = allocation
    self.refusal = refusal
    self.delay = delay
    self.mesh = mesh
    self.secured = security
  }

  func attach(_ request: AttachRequest) async throws(ServiceError) -> AttachmentReport {
    requests.append(request)
    try? await Task.sleep(for: delay)
    if let refusal { throw refusal }
    let netns = try name(request.netns, request.pid)
    let mac = request.mac ?? MACAddress(bits: 0x0200_0000_0000 + UInt64(byNamespace.count))
    var report =
      byNamespace[netns]
      ?? AttachmentReport(
        hostInterface: "fake\(byNamespace.count)", interface: request.interface ?? "fake",
        netns: netns, mac: mac, addresses: [], state: .attached)
    var granted: [IPv4Prefix] = []
    for argument in request.addresses.isEmpty ? [.defaultSubnet] : request.addresses {
      granted.append(try await grant(argument, to: netns))
    }
    report.addresses += granted
    byNamespace[netns] = report
    report.granted = granted
    return report
  }

  func detach(_ request: DetachRequest) async throws(ServiceError) -> [AttachmentReport] {
    if let refusal { throw refusal }
    let netns = try name(request.netns, request.pid)
    guard var report = byNamespace[netns] else {
      throw ServiceError(.notFound, "\(netns) is not attached")
    }
    var taken = report
    taken.addresses = request.addresses.isEmpty ? report.addresses : request.addresses
    report.addresses.removeAll { taken.addresses.contains($0) }
    byNamespace[netns] = report.addresses.isEmpty ? nil : report
    return [taken]
  }

  func attachments() async -> [AttachmentReport] {
    byNamespace.values.sorted { $0.netns < $1.netns }
  }

  func status() async -> StatusReport {
    guard let allocationReport else { return Samples.status }
    var status = Samples.status
    status.allocation = allocationReport
    status.mesh = mesh.map { MeshSummaryReport($0) }
    return status
  }

  func macs() async -> [MACReport] { Samples.macs }

  func trace(_ request: TraceRequest) async throws(ServiceError) -> TraceReport {
    traces.append(request)
    if let refusal { throw refusal }
    // As in the daemon, a cancelled trace returns early with partial results.
    try? await Task.sleep(for: delay)
    tracesEnded += 1
    return Samples.trace
  }

  func meshReport() async -> MeshReport? { mesh }

  func security() async -> [PeerName: EncryptionReport] { secured }

  func connect(_ request: ConnectRequest) async throws(ServiceError) {
    connects.append(request)
    if let refusal { throw refusal }
  }

  func forget(_ request: ForgetRequest) async throws(ServiceError) {
    forgets.append(request)
    if let refusal { throw refusal }
  }

  private func name(_ netns: String?, _ pid: Int32?) throws(ServiceError) -> String {
    guard let name = netns ?? pid.map({ "pid \($0)" }) else {
      throw ServiceError(.failed, "an unchecked request came through")
    }
    return name
  }
}

/// Docker, services, policies and flows are tried on real hosts only.
extension FakeControlService {
  private static let absent = ServiceError(.notFound, "a fake has none")

  static let routes: [APIRoute<FakeControlService>] = [
    .on(API.listAttachments) { fake, _ in await fake.attachments() },
    .on(API.listHostAttachments) { fake, _ in await fake.hostAttachment().map { [$0] } ?? [] },
    .on(API.attach) { try await $0.attach($1) },
    .on(API.detach) { try await $0.detach($1) },
    .on(API.listMACs) { fake, _ in await fake.macs() },
    .on(API.trace) { try await $0.trace($1) },
    .on(API.expose) {
      AddressOwnerReport(holder: AddressOwnerReport.host, addresses: try await $0.expose($1))
    },
    .on(API.hide) {
      AddressOwnerReport(
        holder: AddressOwnerReport.host, addresses: try await $0.hide($1.addresses))
    },
    .metrics,
    .on(API.addNames) { try await $0.addNames($1) },
    .on(API.removeNames) { NameRemovalReport(removed: try await $0.removeNames($1)) },
    .on(API.lookUp) { try await $0.lookUp($1) },
    .on(API.balance) { fake, request in
      try await fake.balance(request)
      return request
    },
    .on(API.attachDocker) { _, _ in throw absent },
    .on(API.detachDocker) { _, _ in throw absent },
    .on(API.drainDocker) { _, _ in throw absent },
    .on(API.applyPodmanLabels) { _, _ in throw absent },
    .on(API.listServices) { _, _ in [] },
    .on(API.addService) { _, _ in throw absent },
    .on(API.bindService) { _, _ in throw absent },
    .on(API.removeService) { _, _ in throw absent },
  ]
}

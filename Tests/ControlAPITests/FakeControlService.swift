// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import ControlPlane
import Inet
import Mesh
import Reports

/// A control service without a daemon behind it: keeps attachments in a dictionary.
///
/// What passes only with it is a lie in it; the real one is tested with the node.
actor FakeControlService: ControlService {
  private var byNamespace: [String: AttachmentReport] = [:]
  let refusal: ServiceError?
  let delay: Duration

  /// Every request that arrived, in order.
  private(set) var requests: [AttachRequest] = []

  /// Every trace that was asked for, in order.
  private(set) var traces: [TraceRequest] = []
  /// How many of them have ended.
  private(set) var tracesEnded = 0

  /// Every request about peers that arrived, in order.
  private(set) var connects: [ConnectRequest] = []
  private(set) var forgets: [ForgetRequest] = []
  private let mesh: MeshReport?
  private let secured: [PeerName: EncryptionReport]

  /// How addresses are given out; nil if they are not.
  let allocationReport: AllocationReport?
  /// Who has which.
  var addresses: [String: [IPv4Prefix]] = [:]
  /// Questions about addresses that had to wait, and how many of them ended without an answer.
  var waits = 0
  var waitsGivenUp = 0

  /// The names that there are; nil if none are kept.
  var namesReport: DNSStatusReport?
  /// Every request about names that arrived, in order.
  var nameRequests: [DNSRecordRequest] = []
  /// Every request about balancing.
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
    // As the real one: a trace that is cancelled ends early with what there is.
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
    .on(API.listServices) { _, _ in [] },
    .on(API.addService) { _, _ in throw absent },
    .on(API.bindService) { _, _ in throw absent },
    .on(API.removeService) { _, _ in throw absent },
  ]
}

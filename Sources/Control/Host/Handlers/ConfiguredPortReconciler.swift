// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostAPI
internal import HostComponents
internal import HostNetwork
internal import Inet
internal import Logging

/// Reconciles the configuration's `[[port]]` sections with the current attachments.
///
/// Their attachment records are flagged as configured, so a port whose section was removed while
/// weftd was down is detached at the next start.
struct ConfiguredPortReconciler {
  /// Identifies a port by its namespace or socket path and its interface name.
  struct Key: Hashable {
    /// The path of the network namespace or socket.
    let path: String
    let interface: String
  }

  struct Port: Equatable {
    /// The section as written. Non-veth ports always have a MAC address filled in.
    let request: AttachRequest
    let valid: AttachRequest.Validated

    var key: Key {
      Key(
        path: valid.namespace.networkNamespacePath,
        interface: valid.interface ?? AttachSpecification.defaultInterfaceName)
    }

    /// Whether address allocation may have to wait for other hosts.
    var mayWait: Bool { !valid.subnets.isEmpty }

    /// Whether an attachment record matches this section.
    func fits(_ record: AttachmentRecord) -> Bool {
      let found: [IPv4Prefix] = record.addresses.filter { !valid.addresses.contains($0) }
      let subnets: Set<IPv4Prefix> = Set(found.map(\.subnet))
      // Allocated addresses imply isolation by default. VLAN ports are never isolated.
      let isIsolated: Bool? = valid.vlan == nil ? valid.isIsolated ?? (mayWait ? true : nil) : nil
      return record.memif == valid.memif && record.isDPDK == (valid.dpdk != nil)
        && valid.mac ?? record.mac == record.mac
        && record.vlan?.number == valid.vlan?.number && record.isIsolated == isIsolated
        && valid.addresses.allSatisfy(record.addresses.contains)
        && found.isEmpty == valid.subnets.isEmpty && found.count <= valid.subnets.count
        && valid.subnets.allSatisfy { $0.map(subnets.contains) ?? true }
    }

    /// Whether `other` differs in a setting that records omit and that needs a new interface.
    fileprivate func needsNewInterface(for other: Port) -> Bool {
      valid.gateway != other.valid.gateway || valid.vlan != other.valid.vlan
        || valid.hasMulticastRoute != other.valid.hasMulticastRoute
        || valid.subnets != other.valid.subnets || valid.dpdk != other.valid.dpdk
    }
  }

  /// The reconciliation steps, in execution order.
  struct Plan: Equatable {
    /// Attachments that match no section.
    var detach: [PortIndex] = []
    /// Attachments whose names and labels need updating.
    var setIdentity: [PortIndex: Port] = [:]
    /// Sections without an attachment.
    var attach: [Port] = []
  }

  /// The number of plans that skip a failed port. Each attempt may create an interface and write to
  /// disk.
  private static let pauseCount: Int = 9

  private var wanted: [Port] = []
  /// The sections as last applied.
  private var done: [Key: Port] = [:]
  /// The last error from attaching each port.
  private var failures: [Key: String] = [:]
  /// The number of reconciliation rounds that each failed port still skips.
  private var backoffs: [Key: Int] = [:]
  /// Whether reconciliation is needed.
  private(set) var isDue: Bool = true
  /// Whether a plan is being applied.
  var isBusy: Bool = false

  /// Replaces the desired ports. `host` makes derived MAC addresses unique across hosts.
  mutating func adopt(_ requests: [AttachRequest], host: String) {
    wanted = requests.compactMap { request in
      var request: AttachRequest = request
      if let place = request.memif ?? request.dpdk?.name, request.mac == nil {
        // The client or guest configures this MAC address too, so it must be stable across
        // restarts.
        let words: [String] =
          [host, request.netns ?? "", place] + request.addresses.map { "\($0)" }
        request.mac = .station(derivedFrom: words.joined(separator: " "))
      }
      guard var valid = try? request.validated() else { return nil }
      valid.isConfigured = true
      return Port(request: request, valid: valid)
    }
    let keys: Set<Key> = Set(wanted.map(\.key))
    done = done.filter { keys.contains($0.key) }
    failures = failures.filter { keys.contains($0.key) }
    (backoffs, isDue) = ([:], true)
  }

  /// Schedules reconciliation if the number of configured attachments is not as desired.
  mutating func record(attachedCount: Int) {
    if attachedCount != wanted.count { isDue = true }
  }

  var isEmpty: Bool { wanted.isEmpty }

  /// Whether the configuration still contains the section unchanged.
  func wants(_ port: Port) -> Bool { wanted.contains(port) }

  /// Compares the sections with the records of all attachments.
  mutating func plan(_ records: [PortIndex: AttachmentRecord]) -> Plan {
    isDue = false
    var missing: [Key: Port] = Dictionary(wanted.map { ($0.key, $0) }) { first, _ in first }
    var plan = Plan()
    for (index, record) in records.sorted(by: { $0.key.number < $1.key.number })
    where record.isConfigured {
      let key = Key(path: record.namespacePath, interface: record.containerInterface)
      guard let port = missing[key], port.fits(record),
        done[key]?.needsNewInterface(for: port) != true
      else {
        plan.detach.append(index)
        continue
      }
      missing[key] = nil
      if done[key] != port { plan.setIdentity[index] = port }
    }
    plan.attach = wanted.filter { missing[$0.key] != nil && backoffs[$0.key] == nil }
    backoffs = backoffs.compactMapValues { $0 > 1 ? $0 - 1 : nil }
    return plan
  }

  /// Records the result of applying a section. Returns whether its error state changed.
  @discardableResult
  mutating func record(_ port: Port, failure: ControlPlaneError?) -> Bool {
    done[port.key] = failure == nil ? port : nil
    switch failure {
    case nil, .host(.namespaceMissing)?, .host(.notANetworkNamespace)?, .addressAwaited?: break
    default: backoffs[port.key] = Self.pauseCount
    }
    // The configuration may have been reloaded while waiting for an address.
    let problem: String? = wants(port) ? failure?.description : nil
    defer { failures[port.key] = problem }
    return failures[port.key] != problem
  }

  /// An error message for each port that is not attached.
  var problems: [Problem] {
    failures.map { "the [[port]] \(ContainerNamespace.label($0.path)) is not attached: \($1)" }
      .sorted().coded(.portNotAttached)
  }
}

// Applies `ConfiguredPortReconciler` plans through the same code as API requests.
extension ControlPlane {
  /// Attaches and detaches ports to match the configuration.
  ///
  /// Unless `mayWait`, ports that need address allocation are deferred. Failures, such as a missing
  /// namespace, are retried later.
  func syncPorts(mayWait: Bool) async {
    guard !ports.isBusy, !isStopping else { return }
    ports.isBusy = true
    defer { ports.isBusy = false }
    let plan = ports.plan(dispatcher.containers.all.byPort.mapValues(\.interface.record))
    for index in plan.detach {
      let name = dispatcher.containers.interfaceName(of: index)
      do throws(ControlPlaneError) {
        _ = try change { dispatcher, _ throws(ControlPlaneError) in
          try dispatcher.detach([], at: index)
        }
        dependencies.logger.info("detached", metadata: ["interface": "\(name)"])
      } catch {
        dependencies.logger.error(
          "port", metadata: ["interface": "\(name)", "problem": "\(error)"])
      }
    }
    for (index, port) in plan.setIdentity { setIdentity(port, at: index) }
    for port in plan.attach where mayWait || !port.mayWait {
      // Many ports take seconds, in which timers must run and netlink sockets must not overflow.
      await Task.yield()
      guard ports.wants(port) else { continue }
      do throws(ControlPlaneError) {
        let report = try await attach(port.valid, asked: port.request.addresses)
        if let index = dispatcher.containers.port(behind: report.hostInterface) {
          setIdentity(port, at: index)
        }
      } catch {
        guard !isStopping else { return }
        guard ports.record(port, failure: error) else { continue }
        dependencies.logger.error(
          "port", metadata: ["place": "\(port.key.path)", "problem": "\(error)"])
      }
    }
  }

  /// Starts `syncPorts` if needed. Called every second.
  func reconcilePorts() {
    guard !ports.isBusy, ports.isDue || !ports.isEmpty else { return }
    ports.record(
      attachedCount: dispatcher.containers.all.byPort.values.count {
        $0.interface.record.isConfigured
      })
    if ports.isDue { Task { await syncPorts(mayWait: true) } }
  }

  /// Replaces an attachment's names and labels with those of its section.
  private func setIdentity(_ port: ConfiguredPortReconciler.Port, at index: PortIndex) {
    ports.record(port, failure: nil)
    guard !isStopping, port.valid.vlan == nil, let report = dispatcher.containers.report(of: index)
    else { return }
    do throws(ControlPlaneError) {
      try change { dispatcher, _ throws(ControlPlaneError) in
        try dispatcher.giveNames(port.request.names, to: report, isReplacing: true)
      }
    } catch {
      dependencies.logger.warning(
        "no name", metadata: ["interface": "\(report.hostInterface)", "problem": "\(error)"])
    }
    changeUnlessStopping {
      $1.emit(.identitySet(index, ContainerIdentity(labels: port.request.labels ?? [:])))
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import Forwarding
internal import HostControl
internal import HostNetwork
internal import Inet
internal import Logging
internal import Reports

/// The `[[port]]` sections of the configuration: which of them are attached as they say, and what
/// is to be done about the others.
///
/// Their attachments say in their records that they are the file's, so that one whose section was
/// removed while weftd did not run goes at the next start.
struct ConfiguredPorts {
  /// What tells one port from another: its namespace or socket, and its interface there.
  struct Key: Hashable {
    let path: String
    let interface: String
  }

  /// One section.
  struct Port: Equatable {
    /// As it was written, with a hardware address unless it is a veth.
    let request: AttachRequest
    /// The same, checked.
    let valid: AttachRequest.Validated

    var key: Key {
      Key(
        path: valid.namespace.networkNamespacePath,
        interface: valid.interface ?? AttachSpecification.defaultInterfaceName)
    }

    /// Whether other hosts may have to agree to its addresses first.
    var mayWait: Bool { !valid.subnets.isEmpty }

    /// Whether an attachment is all that the section says, as far as a record tells.
    func fits(_ record: AttachmentRecord) -> Bool {
      let found: [IPv4Prefix] = record.addresses.filter { !valid.addresses.contains($0) }
      let subnets: Set<IPv4Prefix> = Set(found.map { IPv4Prefix($0.network, clamping: $0.length) })
      // An address that was found isolates by itself, and a VLAN knows no isolation.
      let isIsolated: Bool? = valid.vlan == nil ? valid.isIsolated ?? (mayWait ? true : nil) : nil
      return record.memif == valid.memif && record.isDPDK == (valid.dpdk != nil)
        && valid.mac ?? record.mac == record.mac
        && record.vlan?.number == valid.vlan?.number && record.isIsolated == isIsolated
        && valid.addresses.allSatisfy(record.addresses.contains)
        && found.isEmpty == valid.subnets.isEmpty && found.count <= valid.subnets.count
        && valid.subnets.allSatisfy { $0.map(subnets.contains) ?? true }
    }

    /// Whether another section differs in what no record has, and what needs a new interface.
    fileprivate func needsNewInterface(for other: Port) -> Bool {
      valid.gateway != other.valid.gateway || valid.vlan != other.valid.vlan
        || valid.hasMulticastRoute != other.valid.hasMulticastRoute
        || valid.subnets != other.valid.subnets || valid.dpdk != other.valid.dpdk
    }
  }

  /// What is to be done, in this order.
  struct Plan: Equatable {
    /// Attachments that no section wants as they are.
    var detach: [PortIndex] = []
    /// Attachments that stay, and get their section's names and labels.
    var introduce: [PortIndex: Port] = [:]
    /// Sections without an attachment.
    var attach: [Port] = []
  }

  /// Plans that leave a port out after it has failed: a try may make an interface and write to the
  /// disk.
  private static let pauseCount: Int = 9

  private var wanted: [Port] = []
  /// The sections as they were when they were last carried out.
  private var done: [Key: Port] = [:]
  private var failures: [Key: String] = [:]
  /// How many more plans leave a port out.
  private var pauses: [Key: Int] = [:]
  /// Whether something has happened that may need a new plan.
  private(set) var isDue: Bool = true
  /// Whether a plan is being carried out.
  var isBusy: Bool = false

  /// These are the sections from now on; `host` tells this host from others with the same ones.
  mutating func adopt(_ requests: [AttachRequest], host: String) {
    wanted = requests.compactMap { request in
      var request: AttachRequest = request
      if let place = request.memif ?? request.dpdk?.name, request.mac == nil {
        // The client or guest has it in its own configuration, so it has to outlast weftd.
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
    (pauses, isDue) = ([:], true)
  }

  /// Notes how many of the file's attachments there are; one that has gone is due again.
  mutating func record(attachedCount: Int) {
    if attachedCount != wanted.count { isDue = true }
  }

  /// Whether the file has no port.
  var isEmpty: Bool { wanted.isEmpty }

  /// Whether the file still has a section as it is.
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
      if done[key] != port { plan.introduce[index] = port }
    }
    plan.attach = wanted.filter { missing[$0.key] != nil && pauses[$0.key] == nil }
    pauses = pauses.compactMapValues { $0 > 1 ? $0 - 1 : nil }
    return plan
  }

  /// A section was carried out, or could not be because of an error; whether that is news.
  @discardableResult
  mutating func record(_ port: Port, failure: ControlPlaneError?) -> Bool {
    done[port.key] = failure == nil ? port : nil
    switch failure {
    case nil, .host(.namespaceMissing)?, .host(.notANetworkNamespace)?, .addressAwaited?: break
    default: pauses[port.key] = Self.pauseCount
    }
    // The file may have changed while an address was waited for.
    let problem: String? = wants(port) ? failure?.description : nil
    defer { failures[port.key] = problem }
    return failures[port.key] != problem
  }

  /// Why ports are not attached, a sentence each.
  var problems: [String] {
    failures.map { "the [[port]] \(ContainerNamespace.label($0.path)) is not attached: \($1)" }
      .sorted()
  }
}

// Carries out what `ConfiguredPorts` plans, by the steps that a request takes.
extension ControlPlane {
  /// Attaches and detaches until the ports are those of the file.
  ///
  /// Unless it `mayWait` for other hosts, ports whose addresses are to be found are left for
  /// later. So is what fails, such as a port whose namespace is not there yet.
  func syncPorts(mayWait: Bool) async {
    guard !ports.isBusy, !isStopping else { return }
    ports.isBusy = true
    defer { ports.isBusy = false }
    let plan = ports.plan(dispatcher.containers.all.mapValues(\.interface.record))
    for index in plan.detach {
      let name = dispatcher.containers.interfaceName(of: index)
      do throws(ControlPlaneError) {
        _ = try dispatcher.detach([], at: index)
        dependencies.logger.info("detached", metadata: ["interface": "\(name)"])
      } catch {
        dependencies.logger.error(
          "port", metadata: ["interface": "\(name)", "problem": "\(error)"])
      }
    }
    for (index, port) in plan.introduce { introduce(port, at: index) }
    settle()
    for port in plan.attach where (mayWait || !port.mayWait) && ports.wants(port) {
      do throws(ControlPlaneError) {
        let report = try await attach(port.valid, asked: port.request.addresses)
        if let index = dispatcher.containers.port(behind: report.hostInterface) {
          introduce(port, at: index)
        }
        settle()
      } catch {
        guard !isStopping else { return }
        guard ports.record(port, failure: error) else { continue }
        dependencies.logger.error(
          "port", metadata: ["place": "\(port.key.path)", "problem": "\(error)"])
      }
    }
  }

  /// Begins to follow the file's ports if there is something to do; due each second.
  func reconcilePorts() {
    guard !ports.isBusy, ports.isDue || !ports.isEmpty else { return }
    ports.record(
      attachedCount: dispatcher.containers.all.values.count { $0.interface.record.isConfigured })
    if ports.isDue { Task { await syncPorts(mayWait: true) } }
  }

  /// Gives an attachment its section's names and labels, and takes others away.
  private func introduce(_ port: ConfiguredPorts.Port, at index: PortIndex) {
    ports.record(port, failure: nil)
    guard !isStopping, port.valid.vlan == nil, let report = dispatcher.containers.report(of: index)
    else { return }
    do throws(ControlPlaneError) {
      try dispatcher.giveNames(port.request.names, to: report, isReplacing: true)
    } catch {
      dependencies.logger.warning(
        "no name", metadata: ["interface": "\(report.hostInterface)", "problem": "\(error)"])
    }
    dispatcher.pass(.introduced(index, ContainerIdentity(labels: port.request.labels ?? [:])))
  }
}

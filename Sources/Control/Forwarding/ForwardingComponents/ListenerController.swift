// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Config
package import Forwarding
package import ForwardingAPI
package import Inet
package import Mesh
internal import Routing
internal import Wire

/// Works out which floods each local port wants, and tells the forwarding tables and the neighbours
/// (docs/internals/floods.md).
package final class ListenerController: Component {
  private struct Port {
    /// Nil for weft0.
    var container: AttachedContainer?
    var groups = PortGroups()
    /// Whether reports may have been missed when the port next opens.
    var needsSurvey: Bool
    var takesAllFloods: Bool = false
    /// The seconds until `takesAllFloods` ends, so that a port cannot change it at a high rate.
    var fallSeconds: Int?
    /// Whether the port has sent a query or a PIM message, or its kernel routes multicast.
    var isRouter: Bool = false
  }

  /// The Query Interval of RFC 3376. These queries only find the joins that were missed.
  private static let querySeconds: Int = 125
  private static let fallSeconds: Int = 3
  /// The least time between two messages to the neighbours.
  private static let announcementPause: Duration = .milliseconds(20)

  private let dependencies: Dependencies
  private var isSelective: Bool
  private var isConfigured: Bool = false
  private var ports: [PortIndex: Port] = [.host: Port(needsSurvey: true)]
  private var isolation = IsolationRules()
  private var hostAddresses: [IPv4Prefix] = []
  private var hostMAC: MACAddress?
  private var seconds: Int = 0
  /// Whether a `ListenerRequest.rulesDue` is queued.
  private var isDue: Bool = false
  private var blocks = RecentSet<IPv4Address>()
  private var subnets = RecentSet<IPv4Prefix>()
  private var interest: FloodInterest?
  private var isAnnounced: Bool = true
  private var nextAnnouncement = MeshInstant(nanoseconds: 0)

  package init(_ options: ControlPlaneOptions, _ dependencies: Dependencies) {
    self.dependencies = dependencies
    isSelective = options.config.overlay.flooding == .selective
  }

  package var filtersIPv6: Bool { dependencies.prefix != nil }

  package var deadline: MeshInstant? { isAnnounced ? nil : nextAnnouncement }

  // MARK: Events

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .workersReported: guard takeGroupEvents(&outbox) else { return }
    case .second: guard tick(&outbox) else { return }
    case .minute: guard [blocks.tick(), subnets.tick()].contains(true) else { return }
    case .due: return announce(at: now, &outbox)
    case .attachedContainer(let port, nil):
      // The port's last reports must not count for the next container with its index.
      _ = takeGroupEvents(&outbox)
      ports[port] = nil
    case .attachedContainer(let port, let container?):
      let before: AttachedContainer? = ports[port]?.container
      ports[port, default: Port(needsSurvey: !isConfigured)].container = container
      // A change of its addresses arrives as `isolation`.
      guard before?.canMigrate != container.canMigrate else { return }
    case .portOpened(let port, true):
      // A new container's port has missed no reports when it first opens, so its rules stay.
      let needsSurvey: Bool = ports[port]?.needsSurvey == true
      ports[port]?.needsSurvey = true
      guard needsSurvey else { return }
      survey(port, &outbox)
    case .isolation(let rules): isolation = rules
    case .overlayAddresses(let prefixes): hostAddresses = prefixes
    case .hostMAC(let mac): return hostMAC = mac
    case .configured(let options):
      let wasSelective: Bool = isSelective
      (isConfigured, isSelective) = (true, options.config.overlay.flooding == .selective)
      if isSelective, !wasSelective { surveyAll(&outbox) }
    default: return
    }
    invalidate(&outbox)
  }

  package func handle(_ request: ListenerRequest, at now: MeshInstant, _ outbox: inout EventOutbox)
  {
    switch request {
    case .takesAllFloods(let port, let takesAll):
      guard let state: Port = ports[port] else { return }
      let isFalling: Bool = state.takesAllFloods && !takesAll
      ports[port]?.fallSeconds = isFalling ? state.fallSeconds ?? Self.fallSeconds : nil
      guard takesAll, !state.takesAllFloods else { return }
      ports[port]?.takesAllFloods = true
    case .kernelGroups(let port, let groups):
      guard var state: Port = ports[port] else { return }
      var isNews: Bool = groups.contains(.any) && !state.isRouter
      if isNews { state.isRouter = true }
      for group in groups where group.isSnoopedGroup && (filtersIPv6 || !group.isIPv6) {
        if state.groups.join(group) { isNews = true }
      }
      ports[port] = state
      guard isNews else { return }
    case .interestWanted:
      isAnnounced = interest == nil
      return announce(at: now, &outbox)
    case .rulesDue:
      isDue = false
      return publish(&outbox)
    }
    invalidate(&outbox)
  }

  private func invalidate(_ outbox: inout EventOutbox) {
    if !isDue { outbox.sendLast(.listeners(.rulesDue)) }
    isDue = true
  }

  // MARK: Snooping

  /// Returns whether the rules may have changed.
  private func takeGroupEvents(_ outbox: inout EventOutbox) -> Bool {
    var (hasChanged, hasLostEvents): (Bool, Bool) = (false, false)
    dependencies.engine.takeGroupEvents { event in
      var isNews: Bool?
      switch event.kind {
      case .joined: isNews = ports[event.port]?.groups.join(event.group)
      case .left: ports[event.port]?.groups.leave(event.group)
      case .router:
        isNews = ports[event.port]?.isRouter == false
        ports[event.port]?.isRouter = true
      case .overflow: isNews = ports[event.port]?.groups.overflow()
      case .lost: hasLostEvents = true
      }
      if isNews == true { hasChanged = true }
    }
    if hasLostEvents { surveyAll(&outbox) }
    return hasChanged || hasLostEvents
  }

  private func surveyAll(_ outbox: inout EventOutbox) {
    for port in ports.keys.sorted(by: { $0.number < $1.number }) { survey(port, &outbox) }
  }

  private func survey(_ port: PortIndex, _ outbox: inout EventOutbox) {
    // weft0 cannot hear the queries, which it sends.
    ports[port]?.groups.beginSurvey(isQueried: port != .host)
    readKernelGroups(of: port, &outbox)
  }

  /// The kernel's list covers a container whose firewall drops IGMP, and the queries a sandbox with
  /// a network stack of its own.
  private func readKernelGroups(of port: PortIndex, _ outbox: inout EventOutbox) {
    outbox.send(port == .host ? .hostPort(.groupsWanted) : .containers(.groupsWanted(port)))
  }

  /// Sends the queries that are due. Returns whether the rules may have changed.
  private func tick(_ outbox: inout EventOutbox) -> Bool {
    seconds += 1
    var queries: Set<UnderlayAddress?> = seconds.isMultiple(of: Self.querySeconds) ? [nil] : []
    var hasChanged: Bool = false
    for (index, port) in ports {
      if (seconds + Int(index.number)).isMultiple(of: Self.querySeconds) {
        if port.groups.hasOverflowed {
          survey(index, &outbox)
        } else {
          readKernelGroups(of: index, &outbox)
        }
        ports[index]?.groups.renewBudget()
        if port.groups.hasOverflowed { hasChanged = true }
      }
      if let left: Int = port.fallSeconds {
        ports[index]?.fallSeconds = left > 1 ? left - 1 : nil
        ports[index]?.takesAllFloods = left > 1
        hasChanged = true
      }
      guard port.groups.isChecking, let asked = ports[index]?.groups.tick() else { continue }
      if asked.contains(where: { $0 != nil }) { readKernelGroups(of: index, &outbox) }
      queries.formUnion(asked)
      hasChanged = true
    }
    var groups: [UnderlayAddress] = queries.compactMap(\.self).sorted()
    if queries.contains(nil) {
      groups += [.any] + (filtersIPv6 ? [UnderlayAddress(IPv6Address.unspecified)] : [])
    }
    if let hostMAC, !groups.isEmpty, ports.contains(where: { $0 != .host && isSnooped($0, $1) }) {
      outbox.send(.hostPort(.transmit(groups.map { GroupQuery.frame(for: $0, from: hostMAC) })))
    }
    return hasChanged
  }

  // MARK: Rules

  /// Says why a port gets all groups and the reports of others; nil if it does not.
  private func exemption(of index: PortIndex, _ port: Port) -> UnfilteredReason? {
    exemption(of: index, port, isIsolated: isolation.ports[index] != nil)
  }

  private func exemption(of index: PortIndex, _ port: Port, isIsolated: Bool) -> UnfilteredReason? {
    if !isSelective { return .configured }
    if index != .host, !isIsolated { return .notIsolated }
    if port.takesAllFloods { return .promiscuous }
    // Whether such a client is promiscuous, or sends reports at all, cannot be known.
    if port.container?.canMigrate == true { return .client }
    return port.isRouter ? .router : nil
  }

  private func isSnooped(_ index: PortIndex, _ port: Port) -> Bool {
    exemption(of: index, port) == nil
  }

  private func publish(_ outbox: inout EventOutbox) {
    var rules = FloodRules()
    rules.filtersIPv6 = filtersIPv6
    rules.ports.reserveCapacity(ports.count)
    for (index, port) in ports {
      let identity: IsolationRules.PermittedSourceAddresses? = isolation.ports[index]
      var entry = FloodRules.Port()
      entry.identity = port.takesAllFloods ? nil : identity
      if exemption(of: index, port, isIsolated: identity != nil) == nil {
        (entry.hearsReports, entry.isQueried) = (false, index != .host)
        entry.groups = port.groups.isComplete ? port.groups.joined : nil
      }
      rules.ports[index] = entry
    }
    outbox.send(.tables(.floodRules(isSelective ? rules : nil)))
    let current: FloodInterest = interest(under: rules)
    // `Event.due` announces it, after the messages that may still change it.
    if current != interest { (interest, isAnnounced) = (current, false) }
  }

  private func interest(under rules: FloodRules) -> FloodInterest {
    var prefixes: [IPv4Prefix] = hostAddresses
    for identity in isolation.ports.values { prefixes += identity.addresses }
    let used = Set(prefixes.map { IPv4Address(bits: FloodTable.block(of: $0.address.bits)) })
    let addresses = FloodInterest.Addresses(
      blocks: blocks.members(with: used, countMax: FloodInterest.addressCountMax).sorted(),
      subnets: subnets.members(
        with: Set(prefixes.map(\.subnet)), countMax: FloodInterest.subnetCountMax
      ).sorted { ($0.address, $0.length) < ($1.address, $1.length) },
      isolated: isolation.subnets)
    // weft0 gets all ARP requests that reach the host, but answers only for `hostAddresses`.
    let hasOpenPort: Bool =
      ports[.host]?.takesAllFloods == true
      || rules.ports.contains { $0 != .host && $1.identity == nil }
    return FloodInterest(
      addresses: hasOpenPort || !isSelective ? nil : addresses,
      groups: Set(ports.values.flatMap(\.groups.joined)).sorted(),
      wantsAllGroups: rules.ports.values.contains { $0.groups == nil })
  }

  private func announce(at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard !isAnnounced, now >= nextAnnouncement, let interest else { return }
    (isAnnounced, nextAnnouncement) = (true, now.advanced(by: Self.announcementPause))
    outbox.send(.peers(.mesh(.floodInterest(interest.bytes))))
  }
}

// MARK: - Reports

extension ListenerController {
  /// The groups of each port that has any.
  package var groups: [PortIndex: Set<UnderlayAddress>] {
    ports.mapValues(\.groups.joined).filter { !$1.isEmpty }
  }

  /// The ports that get every group.
  package var unfilteredPorts: [PortIndex: UnfilteredReason] {
    ports.reduce(into: [:]) { all, entry in
      let groups: PortGroups = entry.value.groups
      all[entry.key] =
        exemption(of: entry.key, entry.value)
        ?? (groups.isComplete ? nil : groups.hasOverflowed ? .tooManyGroups : .unknown)
    }
  }

  /// `name` describes a port.
  package func problems(name: (PortIndex) -> String) -> [Problem] {
    let names: [String] = unfilteredPorts.filter { $1 == .tooManyGroups }.keys.map(name).sorted()
    return Problem.present([
      .groupLimitReached: names.abridged.map {
        "\($0) has joined more than \(PortGroups.countMax) multicast groups, or keeps joining and "
          + "leaving, so this host gets all multicast of the cluster: use fewer groups"
      }
    ])
  }
}

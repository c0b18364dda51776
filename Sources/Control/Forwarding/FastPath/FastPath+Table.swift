// SPDX-License-Identifier: Apache-2.0

import CPrograms
package import Components
import Dispatch
package import Forwarding
package import ForwardingAPI
import HostNetwork
package import Inet
package import Routing
import Synchronization

extension FastPath: FastPathTable {
  private static let problemCountMax: Int = 8
  static let offReason: String = "workers only, because datapath is \"segments\""

  package func setStation(_ mac: MACAddress, at location: Location?) {
    // The service MAC address is never learned, even if a container sends from it.
    guard mac != FilterTables.frontendMAC else { return }
    programs.stations[mac.bits] = location.map { cprograms_station(location: $0.bits, is_seen: 0) }
  }

  package func takeSeenFlag(of mac: MACAddress) -> Bool {
    guard let station = programs.stations[mac.bits], station.is_seen != 0 else { return false }
    setStation(mac, at: Location(bits: station.location))
    return true
  }

  package func setPaths(_ wanted: [Location: FastPathTunnel]) { paths.withLock { $0.set(wanted) } }

  package func setUplinkSources(_ sources: Set<UplinkSource>) {
    // After a handover, the filters are the new daemon's.
    guard !terms.withLock({ $0.isRetired }) else { return }
    uplinks.withLock { $0.set(sources) }
  }

  package func setIsolation(_ rules: IsolationRules, insteadOf before: IsolationRules) {
    func patterns(_ prefixes: [IPv4Prefix]) -> cprograms_patterns {
      cprograms_patterns(
        prefixes.map { .init(value: UInt64($0.address.bits), mask: UInt64($0.mask)) })
    }
    let all = [IPv4Prefix(IPv4Address(bits: 0), clamping: 0)]
    programs.isolationParameters[0] = cprograms_guard_terms(
      subnets: patterns(rules.subnets.count > CPROGRAMS_PATTERN_COUNT ? all : rules.subnets),
      ipv6_prefixes: cprograms_patterns(
        rules.ipv6Prefixes.map { .init(value: $0.bits, mask: $0.mask) }),
      gateway: rules.gateway.map { UInt64($0.number) + 1 } ?? 0, prefix: .init(rules.prefix))
    let removed: [PortIndex] = before.ports.keys.filter { rules.ports.index(forKey: $0) == nil }
    for port in removed + rules.ports.compactMap({ before.ports[$0] == $1 ? nil : $0 }) {
      let identity = rules.ports[port]
      programs.guards[UInt32(port.number)] = cprograms_guard(
        station: identity?.mac.bits ?? 0, addresses: patterns(identity?.addresses ?? []))
    }
    if let gateway: PortIndex = rules.gateway ?? before.gateway, rules.ports[gateway] == nil {
      programs.guards[UInt32(gateway.number)] = cprograms_guard(
        station: 0, addresses: patterns(rules.gatewayAddresses))
    }
  }

  package var connectionPlace: AtomicWordsMapping.Backing {
    .kernel(programs.connections.descriptor)
  }

  package func setTracking(_ terms: BPFConntrackTableInfo, insteadOf before: BPFConntrackTableInfo)
  {
    for port in terms.ports.symmetricDifference(before.ports) {
      programs.filtered[UInt32(port.number)] = terms.ports.contains(port) ? 1 : 0
    }
    func held(_ all: Set<UInt64>) -> Set<UInt64> { all.count > CPROGRAMS_TARGET_COUNT ? [] : all }
    let (old, new, map) = (held(before.targets), held(terms.targets), programs.targets)
    let added: Set<UInt64> = new == old ? [] : new.subtracting(old)
    if old.count + added.count > new.count {
      for key in old.subtracting(new) { map[key] = nil }
    }
    for key in added { map[key] = 1 }
    programs.tracking[0] = cprograms_tracking(
      seed: terms.seed, version: UInt32(truncatingIfNeeded: terms.version),
      target_count: UInt32(clamping: terms.targets.count), prefix: .init(terms.prefix))
  }

  package func setCarrying(_ isCarrying: Bool) { writeLease { $0.isOff = !isCarrying } }

  package func setHasQdisc(_ hasQdisc: Bool, port: PortIndex) {
    ports.withLock { $0.setHasQdisc(hasQdisc, port: port) }
  }

  package func setLease(seconds: Int) {
    terms.withLock { $0.leaseSeconds = seconds }
    renewLease()
  }

  package func renew(isAudit: Bool = true) {
    renewLease()
    writeLease { terms in
      guard isAudit || terms.problem != nil, !terms.puntPath.isIntact else { return }
      terms.puntPath.remove()
      do throws(EngineFailure) {
        (terms.puntPath, terms.problem) = (try PuntPath(programs, engine), nil)
      } catch {
        terms.problem =
          "no frames reach the workers because weft-near cannot be recreated: \(error)"
      }
    }
    // GRO pays off only with kernel forwarding, because punted packets are segmented again.
    let wantsTunnels: Bool =
      !terms.withLock { $0.isOff }
      && ports.withLock {
        $0.isCarried(.underlay) && $0.frameLengthMax <= VXLANOffloadSockets.frameLengthMax
      }
    paths.withLock {
      $0.repair(isAudit: isAudit)
      $0.repairTunnels(areWanted: wantsTunnels)
    }
    if isAudit { uplinks.withLock { $0.repair() } }
    ports.withLock { $0.checkPuntQuotas() }
  }

  package var quotaProblems: [Problem] {
    ports.withLock { $0.flooding }.prefix(3).map {
      "the container on \($0) sends more than the workers can process, and frames above its queue "
        + "quota are dropped: identify it with `weft ps` and inspect its traffic with `weft trace`"
    }.coded(.containerFlooding)
  }

  /// Extends the lease on the kernel's monotonic clock, which the BPF programs compare against.
  func renewLease() {
    writeLease {
      $0.end = DispatchTime.now().uptimeNanoseconds + UInt64($0.leaseSeconds) * 1_000_000_000
    }
  }

  func writeLease(_ change: (inout LeaseSettings) -> Void = { _ in }) {
    terms.withLock { terms in
      change(&terms)
      let puntDevice = UInt32(terms.puntPath.inputEnd.rawValue)
      PuntBacklogs.recordPuntDevice(puntDevice, in: programs.backlogs.words)
      programs.lease[0] = cprograms_lease(
        end: terms.end, attendance_end: terms.livenessDeadline,
        underlay: UInt32(PortIndex.underlay.number),
        is_paused: terms.isOff || terms.isTraced ? 1 : 0,
        punt_device: puntDevice, sockets: UInt32(PortIndex.sockets.number))
    }
  }

  package var hasTCUnderlay: Bool { !isUnderlayOnXDP }

  package var blocker: String? {
    if let reason = terms.withLock({ $0.problem ?? ($0.isOff ? Self.offReason : nil) }) {
      return reason
    }
    guard ports.withLock({ $0.isCarried(.underlay) }) else {
      return
        "frames from other hosts go through the workers: the underlay uses sockets, AF_XDP, memif, "
        + "DPDK or fault injection"
    }
    return paths.withLock {
      $0.isReceiving || $0.hosts.isEmpty
        ? $0.problem : "frames from other hosts arrive through the kernel's sockets"
    }
  }

  package var problems: [Problem] {
    guard var netlink = try? NetlinkSocket() else { return [] }
    var found: [Problem] = paths.withLock { $0.tunnelProblems }.coded(.tunnelSocketStuck)
    let now: UInt64 = DispatchTime.now().uptimeNanoseconds
    found += Problem.present([.bigTCPPunted: ports.withLock { $0.bigTCPProblem(at: now) }])
    for (index, name) in ports.withLock({ $0.interfaces }) {
      // Ignore interfaces that have disappeared.
      found += ((try? PrecedingTCProgram.all(at: index, named: name, &netlink)) ?? []).map(
        \.sentence
      ).coded(.foreignTCProgram)
    }
    // An agent that attaches to every interface would flood the output.
    guard found.count > Self.problemCountMax else { return found }
    return found.prefix(Self.problemCountMax)
      + [
        Problem(
          .foreignTCProgram, "\(found.count - Self.problemCountMax) more programs run before Weft's"
        )
      ]
  }

  package var report: FastPathReport {
    let blocker = blocker
    return FastPathReport(
      carried: ports.withLock { $0.carriedCount }, lost: engine.puntPathDrops(of: .station),
      hosts: blocker == nil ? paths.withLock { $0.hosts } : [], reason: blocker ?? "")
  }
}

extension cprograms_cluster_prefix {
  fileprivate init(_ prefix: ContainerIPv6Prefix?) {
    self.init(high: prefix?.base.high ?? 0, low: prefix?.base.low ?? 0)
  }
}

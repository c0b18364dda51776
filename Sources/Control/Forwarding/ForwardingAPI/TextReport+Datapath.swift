// SPDX-License-Identifier: Apache-2.0

extension TextReport {
  /// The lines of `weft status` that name the datapath, its fallbacks and the ports' drivers.
  package static func datapath(_ report: DatapathReport?, ports: [PortReport]) -> [(String, String)]
  {
    guard let report else { return [] }
    let drivers: [(String, String)] = driverLines(ports).enumerated().map { index, line in
      (index == 0 ? "Drivers" : "", line)
    }
    return [("Datapath", title(of: report.active))] + report.fallbacks.map { ("Fallback", $0) }
      + drivers
  }

  /// Where the active workers run and how they wait, like `polling on cores 2-3`.
  package static func placement(of workers: [WorkerReport]) -> String {
    let active: [WorkerReport] = workers.filter { $0.isActive != false }
    let cores: [UInt32] = Set(active.map(\.core)).sorted()
    let place: String = "on \(cores.count == 1 ? "core" : "cores") \(ranges(of: cores))"
    return active.allSatisfy { $0.idle == .spin }
      ? "polling \(place)" : "\(place), sleeping when idle"
  }

  package static func title(of driver: PortDriverKind) -> String {
    switch driver {
    case .afXDP: "AF_XDP"
    case .afPacket: "AF_PACKET"
    case .udp: "UDP sockets"
    case .memif: "memif"
    case .dpdk: "DPDK"
    }
  }

  private static func title(of datapath: DatapathReport.Kind) -> String {
    switch datapath {
    case .automatic: "automatic (the kernel fast path, and workers for the other frames)"
    case .afPacket: "AF_PACKET (workers forward all frames)"
    case .afXDP: "AF_XDP (workers forward all frames)"
    }
  }

  /// One line for each driver and mode, with the ports that use it.
  private static func driverLines(_ ports: [PortReport]) -> [String] {
    // UDP sockets are always open, but are the underlay only if no other port is.
    let hasUnderlayPort: Bool = ports.contains { $0.kind == .underlay && $0.mode != .sockets }
    let shown: [PortReport] = ports.filter { $0.mode != .sockets || !hasUnderlayPort }
    let groups: [String: [PortReport]] = Dictionary(grouping: shown, by: driverAndMode)
    var seen: Set<String> = []
    return shown.map(driverAndMode).filter { seen.insert($0).inserted }.map { driver in
      "\(driver) for \(users(groups[driver] ?? []))"
    }
  }

  private static func driverAndMode(of port: PortReport) -> String {
    let driver: String = title(of: port.mode.driver)
    let copying: String = port.zeroCopy ? "zero-copy" : "copy"
    return switch port.mode {
    case .native, .generic: "\(driver) (\(port.mode.rawValue), \(copying))"
    case .dpdk: "\(driver) (\(copying))"
    case .sockets, .segments, .memif: driver
    }
  }

  /// Names the host's own ports, and counts the others.
  private static func users(_ ports: [PortReport]) -> String {
    func counted(_ kind: PortReport.Kind, as noun: String) -> [String] {
      let count: Int = ports.count { $0.kind == kind }
      return count == 0 ? [] : ["\(count) \(noun)\(count == 1 ? "" : "s")"]
    }
    let own: [String] = ports.filter { $0.kind == .underlay || $0.kind == .host }.map {
      $0.mode == .sockets ? "the underlay" : $0.interface
    }
    let others: [String] = counted(.container, as: "container") + counted(.uplink, as: "VLAN")
    return (own + others).joined(separator: ", ")
  }

  /// Formats ascending numbers as the kernel's CPU lists do: `1-3,8`.
  private static func ranges(of numbers: [UInt32]) -> String {
    var runs: [ClosedRange<UInt32>] = []
    for number in numbers {
      if let last = runs.last, number - last.upperBound == 1 {
        runs[runs.count - 1] = last.lowerBound...number
      } else {
        runs.append(number...number)
      }
    }
    return runs.map { $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound)" }
      .joined(separator: ",")
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import Forwarding
internal import ForwardingAPI
internal import HostAPI

extension DatapathReport {
  /// Without tc programs, the workers use AF_XDP whatever the configuration says.
  init(
    _ config: Configuration, hasTCPrograms: Bool, underlay: UnderlayReport, workers: [WorkerReport]
  ) {
    let configured = Kind(config.datapath)
    self.init(configured: configured, active: hasTCPrograms ? configured : .afXDP)
    if active != configured {
      fallbacks.append(
        "AF_XDP instead of datapath \"\(configured.rawValue)\": this kernel does not support the "
          + "fast path")
    }
    if let fallback: String = Self.fallback(of: underlay, config) { fallbacks.append(fallback) }
    for (worker, core) in zip(workers, config.workers.cores ?? []) where worker.core != core {
      fallbacks.append("worker \(worker.index) runs on core \(worker.core) instead of core \(core)")
    }
  }

  private static func fallback(of underlay: UnderlayReport, _ config: Configuration) -> String? {
    guard let interface: String = underlay.interface else { return nil }
    if underlay.method == .socket, config.underlay.mode != .socket {
      return "UDP sockets on \(interface): \(underlay.methodReason)"
    }
    if underlay.mode == .generic, config.underlay.xdp != .generic {
      return "generic instead of native XDP on \(interface): \(underlay.reason)"
    }
    return nil
  }
}

extension DatapathReport.Kind {
  fileprivate init(_ datapath: Configuration.Datapath) {
    switch datapath {
    case .automatic: self = .automatic
    case .segments: self = .afPacket
    case .engine: self = .afXDP
    }
  }
}

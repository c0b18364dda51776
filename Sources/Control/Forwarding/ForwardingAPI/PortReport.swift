// SPDX-License-Identifier: Apache-2.0

package import APICore

/// A port's packet I/O mechanism.
package enum PortIOMode: String, Codable, Sendable {
  /// AF_XDP, with the XDP program running in the NIC driver.
  case native
  /// AF_XDP in the slower generic mode, for drivers without XDP support.
  case generic
  /// Kernel UDP sockets.
  case sockets
  /// A tc program and AF_PACKET sockets with GSO.
  case segments
  /// Memory shared with a memif client.
  case memif
  /// A DPDK poll mode driver.
  case dpdk

  package var driver: PortDriverKind {
    switch self {
    case .native, .generic: .afXDP
    case .sockets: .udp
    case .segments: .afPacket
    case .memif: .memif
    case .dpdk: .dpdk
    }
  }
}

/// The driver through which workers serve a port.
package enum PortDriverKind: String, Codable, Sendable {
  case afXDP = "af_xdp"
  case afPacket = "af_packet"
  case udp
  case memif
  case dpdk
}

/// One port of the switch.
package struct PortReport: Codable, Sendable, Equatable {
  /// What a port connects to.
  package enum Kind: String, Codable, Sendable {
    case underlay
    case container
    /// The host itself, through `weft0`.
    case host
    /// An external VLAN.
    case uplink
  }

  /// The port's number, as in the MAC table and the logs.
  package var index: UInt32
  /// The interface that the port's sockets are bound to.
  package var interface: String
  package var kind: Kind
  /// Nil from versions before 0.8.
  package private(set) var driver: PortDriverKind?
  package var mode: PortIOMode
  /// Why `mode` was selected: the self-test's result, or why the test was skipped.
  package var reason: String
  package var zeroCopy: Bool
  /// The number of bound queues.
  package var queues: UInt32
  /// Nil if workers poll no queue of the port, and from versions before 0.8.
  package var polledQueues: [PolledQueueReport]?
  package var receivedFrames: UInt64
  package var receivedBytes: UInt64
  package var sentFrames: UInt64
  package var sentBytes: UInt64
  /// Frames dropped by the kernel, outside the workers.
  package var kernelDrops: KernelDropReport
  /// The faults injected into received frames; nil unless configured.
  package var faults: FaultInjectionReport?
  /// The attached Kubernetes pod, as `namespace/name`.
  package var pod: String?
  /// The first name of a memif or DPDK port in DNS, or else its socket or device.
  package var name: String?
  /// Set while the client of such a port takes no frames.
  package var outage: PortOutage?
  /// The frames that workers dropped because the port could not take them, by drop reason. Nil from
  /// versions before 0.8.
  package var transmitDrops: [String: UInt64]?

  package init(
    index: UInt32, interface: String, kind: Kind, mode: PortIOMode, reason: String = "",
    zeroCopy: Bool = false, queues: UInt32 = 1, receivedFrames: UInt64 = 0,
    receivedBytes: UInt64 = 0, sentFrames: UInt64 = 0, sentBytes: UInt64 = 0,
    kernelDrops: KernelDropReport = KernelDropReport(), faults: FaultInjectionReport? = nil
  ) {
    self.index = index
    self.interface = interface
    self.kind = kind
    self.driver = mode.driver
    self.mode = mode
    self.reason = reason
    self.zeroCopy = zeroCopy
    self.queues = queues
    self.receivedFrames = receivedFrames
    self.receivedBytes = receivedBytes
    self.sentFrames = sentFrames
    self.sentBytes = sentBytes
    self.kernelDrops = kernelDrops
    self.faults = faults
  }

  private enum CodingKeys: String, CodingKey {
    case index, interface, kind, driver, mode, reason, queues, faults, pod, name, outage
    case transmitDrops = "transmit_drops"
    case zeroCopy = "zero_copy"
    case polledQueues = "polled_queues"
    case receivedFrames = "received_frames"
    case receivedBytes = "received_bytes"
    case sentFrames = "sent_frames"
    case sentBytes = "sent_bytes"
    case kernelDrops = "kernel_drops"
  }
}

/// The kernel's own counters of a port's AF_XDP sockets (`XDP_STATISTICS`) and of its interface.
package struct KernelDropReport: Codable, Sendable, Equatable {
  /// Frames dropped for other reasons than a full ring.
  package var rxDropped: UInt64
  /// Frames dropped because the RX ring was full.
  package var rxRingFull: UInt64
  /// Times the kernel found the fill ring empty; with a copying driver each is a lost frame.
  package var fillRingEmpty: UInt64
  /// Invalid fill ring descriptors.
  package var rxInvalid: UInt64
  /// Invalid TX descriptors.
  package var txInvalid: UInt64
  /// Frames the interface itself counts as missed.
  package var missed: UInt64
  /// The interface's TX drops; nil from older daemons.
  package var txDropped: UInt64?
  /// Datagrams that the host's routes or firewall refused; nil from older daemons.
  package var txRefused: UInt64?
  package var total: UInt64 {
    rxDropped &+ rxRingFull &+ fillRingEmpty &+ rxInvalid &+ txInvalid &+ missed
      &+ (txDropped ?? 0) &+ (txRefused ?? 0)
  }

  package init(
    rxDropped: UInt64 = 0, rxRingFull: UInt64 = 0, fillRingEmpty: UInt64 = 0,
    rxInvalid: UInt64 = 0, txInvalid: UInt64 = 0, missed: UInt64 = 0, txDropped: UInt64 = 0,
    txRefused: UInt64 = 0
  ) {
    self.rxDropped = rxDropped
    self.rxRingFull = rxRingFull
    self.fillRingEmpty = fillRingEmpty
    self.rxInvalid = rxInvalid
    self.txInvalid = txInvalid
    self.missed = missed
    self.txDropped = txDropped
    self.txRefused = txRefused
  }

  private enum CodingKeys: String, CodingKey {
    case rxDropped = "rx_dropped"
    case rxRingFull = "rx_ring_full"
    case fillRingEmpty = "fill_ring_empty"
    case rxInvalid = "rx_invalid"
    case txInvalid = "tx_invalid"
    case missed
    case txDropped = "tx_dropped"
    case txRefused = "tx_refused"
  }
}

/// The faults injected into a port's received frames. Rates are in percent.
package struct FaultInjectionReport: Codable, Sendable, Equatable {
  /// The random number generator's seed.
  package var seed: UInt64
  /// The percentage of received frames dropped. The rates below are percentages too.
  package var loss: Double
  package var duplication: Double
  package var reordering: Double
  package var corruption: Double
  package var truncation: Double

  package init(
    seed: UInt64, loss: Double = 0, duplication: Double = 0, reordering: Double = 0,
    corruption: Double = 0, truncation: Double = 0
  ) {
    self.seed = seed
    self.loss = loss
    self.duplication = duplication
    self.reordering = reordering
    self.corruption = corruption
    self.truncation = truncation
  }
}

extension FaultInjectionReport: CustomStringConvertible {
  /// The non-zero rates and the seed, like `loss 10 %, duplication 0.5 %, seed 7`.
  package var description: String {
    let kinds = [
      ("loss", loss), ("duplication", duplication), ("reordering", reordering),
      ("corruption", corruption), ("truncation", truncation),
    ]
    let shown = kinds.filter { $0.1 > 0 }.map { "\($0.0) \(FaultInjectionReport.short($0.1)) %" }
    return (shown + ["seed \(seed)"]).joined(separator: ", ")
  }

  private static func short(_ percent: Double) -> String {
    percent == percent.rounded() ? "\(Int(percent))" : "\(percent)"
  }
}

// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

// The list of all drivers. To add one, create a directory with a `PortDevice` and a `WorkerQueue`,
// and extend each `switch` in this file.

extension Engine {
  /// Opens a port with the requested driver.
  func makeDevice(for port: OpenPort) throws(EngineFailure) -> any PortDevice {
    switch port.request.driver {
    case .afXDP: try AFXDPDevice(port, engine: self)
    case .afPacket: try AFPacketDevice(port, engine: self)
    case .memif(let listener): try MemifDevice(port, listener: listener)
    case .dpdk(let device):
      if let socket = device.vhost {
        try GuestDevice(port, device, socket, engine: self)
      } else {
        try DPDKDevice(port, device, engine: self)
      }
    }
  }
}

/// Statically dispatches `WorkerQueue` calls to a driver.
///
/// This costs one branch per batch and avoids the reference counting of an existential. AF_XDP, the
/// cheapest driver, is tested first and inlined.
enum QueueDriverDispatch: BitwiseCopyable, Sendable {
  case afXDP(QueueHandle<AFXDPQueue>)
  case afPacket(QueueHandle<AFPacketQueue>)
  case udp(QueueHandle<UDPQueue>)
  case memif(QueueHandle<MemifQueue>)
  case dpdk(QueueHandle<DPDKQueue>)
  case tap(QueueHandle<TapQueue>)
  case vlan(QueueHandle<VLANQueue>)

  @inline(__always)
  func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64? {
    if case .afXDP(let handle) = self {
      return handle.queue.receive(into: &batch, memory: &memory, losses: losses)
    }
    return receiveAny(into: &batch, memory: &memory, losses: losses)
  }

  @inline(never)
  private func receiveAny(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64? {
    switch self {
    case .afXDP(let handle): handle.queue.receive(into: &batch, memory: &memory, losses: losses)
    case .afPacket(let handle): handle.queue.receive(into: &batch, memory: &memory, losses: losses)
    case .udp(let handle): handle.queue.receive(into: &batch, memory: &memory, losses: losses)
    case .memif(let handle): handle.queue.receive(into: &batch, memory: &memory, losses: losses)
    case .dpdk(let handle): handle.queue.receive(into: &batch, memory: &memory, losses: losses)
    case .tap(let handle): handle.queue.receive(into: &batch, memory: &memory, losses: losses)
    case .vlan(let handle): handle.queue.receive(into: &batch, memory: &memory, losses: losses)
    }
  }

  @inline(__always)
  func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts {
    switch self {
    case .afXDP(let handle): handle.queue.transmit(run, of: &batch, memory: &memory)
    case .afPacket(let handle): handle.queue.transmit(run, of: &batch, memory: &memory)
    case .udp(let handle): handle.queue.transmit(run, of: &batch, memory: &memory)
    case .memif(let handle): handle.queue.transmit(run, of: &batch, memory: &memory)
    case .dpdk(let handle): handle.queue.transmit(run, of: &batch, memory: &memory)
    case .tap(let handle): handle.queue.transmit(run, of: &batch, memory: &memory)
    case .vlan(let handle): handle.queue.transmit(run, of: &batch, memory: &memory)
    }
  }

  @inline(__always)
  func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    if case .afXDP(let handle) = self { return handle.queue.transmit(frame, memory: &memory) }
    return transmitAny(frame, memory: &memory)
  }

  @inline(never)
  private func transmitAny(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    switch self {
    case .afXDP(let handle): handle.queue.transmit(frame, memory: &memory)
    case .afPacket(let handle): handle.queue.transmit(frame, memory: &memory)
    case .udp(let handle): handle.queue.transmit(frame, memory: &memory)
    case .memif(let handle): handle.queue.transmit(frame, memory: &memory)
    case .dpdk(let handle): handle.queue.transmit(frame, memory: &memory)
    case .tap(let handle): handle.queue.transmit(frame, memory: &memory)
    case .vlan(let handle): handle.queue.transmit(frame, memory: &memory)
    }
  }

  /// Sends a GSO packet, taking ownership of it. Requires `QueueCapabilities.takesGSO`.
  func transmit(_ packet: Frame, as offload: GSOMetadata, memory: inout FrameMemory) {
    switch self {
    case .afPacket(let handle): handle.queue.transmit(packet, as: offload, memory: &memory)
    case .dpdk(let handle):
      let fetched: GSOMetadata = memory.fetchData(of: packet, offload)
      handle.queue.transmit(packet, as: fetched, memory: &memory)
    case .afXDP, .udp, .memif, .tap, .vlan: assertionFailure("it takes GSO")
    }
  }

  @inline(__always)
  func flush(memory: inout FrameMemory) -> FlushResult {
    if case .afXDP(let handle) = self { return handle.queue.flush(memory: &memory) }
    return flushAny(memory: &memory)
  }

  @inline(never)
  private func flushAny(memory: inout FrameMemory) -> FlushResult {
    switch self {
    case .afXDP(let handle): handle.queue.flush(memory: &memory)
    case .afPacket(let handle): handle.queue.flush(memory: &memory)
    case .udp(let handle): handle.queue.flush(memory: &memory)
    case .memif(let handle): handle.queue.flush(memory: &memory)
    case .dpdk(let handle): handle.queue.flush(memory: &memory)
    case .tap(let handle): handle.queue.flush(memory: &memory)
    case .vlan(let handle): handle.queue.flush(memory: &memory)
    }
  }

  @inline(never)
  func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    switch self {
    case .afXDP(let handle): handle.queue.notice(event, memory: &memory)
    case .afPacket(let handle): handle.queue.notice(event, memory: &memory)
    case .udp(let handle): handle.queue.notice(event, memory: &memory)
    case .memif(let handle): handle.queue.notice(event, memory: &memory)
    case .dpdk(let handle): handle.queue.notice(event, memory: &memory)
    case .tap(let handle): handle.queue.notice(event, memory: &memory)
    case .vlan(let handle): handle.queue.notice(event, memory: &memory)
    }
  }

  /// Whether frames pass without the kernel, so that a wakeup costs more than many frames.
  var bypassesKernel: Bool {
    switch self {
    case .memif, .dpdk, .vlan: true
    case .afXDP, .afPacket, .udp, .tap: false
    }
  }

  var holdsFrames: Bool {
    switch self {
    case .dpdk(let handle): handle.queue.holdsFrames
    case .vlan(let handle): handle.queue.holdsFrames
    case .afXDP, .afPacket, .udp, .memif, .tap: false
    }
  }

  func leaveWorker() {
    switch self {
    case .dpdk(let handle): handle.queue.leaveWorker()
    case .vlan(let handle): handle.queue.leaveWorker()
    case .afXDP, .afPacket, .udp, .memif, .tap: break
    }
  }

  var isQuiet: Bool {
    switch self {
    case .afXDP(let handle): handle.queue.isQuiet
    case .afPacket(let handle): handle.queue.isQuiet
    case .udp(let handle): handle.queue.isQuiet
    case .memif(let handle): handle.queue.isQuiet
    case .dpdk(let handle): handle.queue.isQuiet
    case .tap(let handle): handle.queue.isQuiet
    case .vlan(let handle): handle.queue.isQuiet
    }
  }
}

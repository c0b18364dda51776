// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Synchronization

/// Distribution of the workers' chunks among fill rings.
extension Engine {
  /// Returns a queue's initial fill target, assuming that all chunks are free.
  func firstFill(of request: PortRequest, on host: WorkerHandle) -> Int {
    let all = options.frameCount
    let more = longFrameFill(of: request)
    guard request.kind == .underlay else {
      return PacketBufferBudget.stationFill(free: all, of: all) + more
    }
    return PacketBufferBudget.underlayFill(queueCount: queueCount(of: request, on: host), of: all)
      + more
  }

  /// Returns how many chunks a zero-copy queue may hold for receiving, including the NIC's ring.
  func zeroCopyShare(of request: PortRequest, on host: WorkerHandle) -> Int {
    let count: Int = queueCount(of: request, on: host)
    return PacketBufferBudget.zeroCopyShare(queueCount: count, of: options.frameCount)
      + longFrameFill(of: request)
  }

  private func queueCount(of underlay: PortRequest, on host: WorkerHandle) -> Int {
    (underlay.queues.receive - host.index + workerCount - 1) / workerCount
  }

  /// Returns the extra fill ring chunks that a queue needs for multi-buffer frames.
  private func longFrameFill(of request: PortRequest) -> Int {
    PacketBufferBudget.longFrameFill(frameLengthMax: min(request.frameLengthMax, frameLengthMax))
  }

  /// Returns the memory budget of the open AF_XDP ports plus an optional new port.
  func fillRingBudget(
    adding wanted: PortRequest? = nil, snapshotBytes: Int = 0
  ) -> EngineMemoryBudget {
    let open: [OpenPort] = ports.withLock { $0.values.compactMap { ($0 as? AFXDPDevice)?.port } }
    var all: [(request: PortRequest, queueCount: Int)] = open.map { ($0.request, $0.queues.count) }
    if let wanted { all.append((wanted, wanted.queues.receive)) }
    let longFill: Int = all.reduce(0) { sum, port in
      sum + longFrameFill(of: port.request) * ((port.queueCount + workerCount - 1) / workerCount)
    }
    var budget = EngineMemoryBudget(
      options: options, ports: all.map { (kind: $0.request.kind, queueCount: $0.queueCount) },
      snapshotBytes: snapshotBytes, longFrameFill: longFill)
    budget.frames.isZeroCopy = open.contains { port in
      port.request.kind == .underlay && port.queues.contains { $0.owner.capabilities.isZeroCopy }
    }
    return budget
  }

  /// Throws if a worker would have too few chunks left with one more port.
  func requireChunks(for request: PortRequest) throws(EngineFailure) {
    let budget = fillRingBudget(adding: request)
    guard !budget.frames.isSound else { return }
    throw .tooFewChunks(portCount: budget.kernel.portCount - 1, chunkCount: options.frameCount)
  }
}

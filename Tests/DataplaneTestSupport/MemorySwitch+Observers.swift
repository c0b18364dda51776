// SPDX-License-Identifier: Apache-2.0

import Dataplane
package import Forwarding
package import Watching

extension MemorySwitch {
  /// Starts a trace, which is active on return.
  package func startTrace(_ filter: TraceFilter = TraceFilter(), count: UInt32) {
    channels.trace.order(filter, count: count)
    command(WorkerCommand(.startTrace))
  }

  /// Every record since the last call.
  package func takeTrace() -> [TraceRecord] {
    var records: [TraceRecord] = []
    channels.trace.take { records.append($0) }
    return records
  }

  /// Starts flow monitoring or packet capture, which is active on return.
  package func watch(_ watch: FlowAndCaptureSinks) {
    channels.captureControl.post(watch, for: 0)
    command(WorkerCommand(.watch))
  }
}

extension CaptureBuffers {
  /// Creates capture buffers for one worker. `program` is a filter in `tcpdump -ddd` form and
  /// accepts everything by default.
  package static func ofAllFrames(
    _ program: [[UInt64]] = [[6, 0, 0, 1]], isForKernel: Bool = false, ringLength: Int = 1 << 20
  ) throws -> CaptureBuffers {
    let words: [UInt64] = program.map { (one: [UInt64]) -> UInt64 in
      zip(one, [0, 16, 24, 32] as [UInt64]).reduce(0) { $0 | $1.0 << $1.1 }
    }
    return try CaptureBuffers(
      program: words, snapLength: 1 << 18, workerCount: 1, isForKernel: isForKernel,
      ringLength: ringLength)
  }

  /// Every frame since the last call.
  package func takeAll() -> [(frame: CapturedFrame, bytes: [UInt8])] {
    var all: [(frame: CapturedFrame, bytes: [UInt8])] = []
    take(before: .max) {
      all.append(($0, $1))
      return true
    }
    return all
  }
}

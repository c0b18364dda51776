// SPDX-License-Identifier: Apache-2.0

public import Tables

/// The table by which the tc programs choose a frame's worker. `bpf/punt.h` defines the layout.
///
/// Each flow belongs to one bucket, and each bucket to one worker. Frames from access ports have
/// one bucket for each lane of long frames, so that one worker at a time sends on such a lane. The
/// underlay's packets have 256 buckets, by peer and lane.
public struct PuntSteering: Sendable {
  public static var bucketCount: Int { 47 + 256 }

  private let words: SharedAtomicWords

  /// `words` holds the `PuntBacklogs` of the first worker.
  public init(_ words: SharedAtomicWords) { self.words = words }

  /// Makes the tc programs use the table, instead of spreading flows evenly over a fixed count.
  public func enable() { words[PuntBacklogs.workerCountIndex] = 0 }

  public func assign(_ bucket: Int, to worker: Int) {
    words[PuntBacklogs.ownersIndex + bucket] = UInt64(worker)
  }

  /// Returns an estimate of a bucket's work since the last call, from its worker's `PuntBacklogs`.
  public static func takeWork(of bucket: Int, in words: SharedAtomicWords) -> UInt64 {
    (0..<2).reduce(0) { sum, side in
      let index: Int = side * PuntBacklogs.pairLength + PuntBacklogs.workIndex + bucket
      defer { words[index] = 0 }
      return sum &+ words[index]
    }
  }
}

/// The kernel memory behind the workers' `PuntBacklogs`.
public protocol PuntMemory: Sendable {
  /// The queues of the workers that run from the start.
  var backlogs: AtomicWordsMapping { get }

  /// Allocates the queues of a worker that starts later. Blocks for an RCU grace period, as does
  /// `removeBacklogs`.
  func addBacklogs(of worker: Int) throws(MemoryError) -> AtomicWordsMapping
  func removeBacklogs(of worker: Int)
}

// SPDX-License-Identifier: Apache-2.0

public import Tables
public import XDP

/// The kernel ends of the four AF_XDP rings, for simulating the kernel.
public struct KernelSideXDPRings: ~Copyable {
  public var fill: ConsumerRing<UInt64>
  public var receive: ProducerRing<XDPDescriptor>
  public var transmit: ConsumerRing<XDPDescriptor>
  public var completion: ProducerRing<UInt64>
}

/// Simulated AF_XDP rings in process memory, for tests and benchmarks.
public final class SimulatedXDPRings: Sendable {
  private let fill: RingMemory<UInt64>
  private let receive: RingMemory<XDPDescriptor>
  private let transmit: RingMemory<XDPDescriptor>
  private let completion: RingMemory<UInt64>

  /// Maps four rings of `capacity` entries each, a power of two.
  public init(capacity: UInt32) throws(MemoryError) {
    fill = try RingMemory(capacity: capacity, name: "weft-fill")
    receive = try RingMemory(capacity: capacity, name: "weft-rx")
    transmit = try RingMemory(capacity: capacity, name: "weft-tx")
    completion = try RingMemory(capacity: capacity, name: "weft-completion")
  }

  /// Returns the userspace ends. Call only once; this object must outlive them.
  public func socketHalf() -> SocketRings {
    SocketRings(
      fill: fill.producerHalf(), receive: receive.consumerHalf(),
      transmit: transmit.producerHalf(), completion: completion.consumerHalf())
  }

  /// Returns the kernel ends. Call only once; this object must outlive them.
  public func kernelHalf() -> KernelSideXDPRings {
    KernelSideXDPRings(
      fill: fill.consumerHalf(), receive: receive.producerHalf(),
      transmit: transmit.consumerHalf(), completion: completion.producerHalf())
  }
}

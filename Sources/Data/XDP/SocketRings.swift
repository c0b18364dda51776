// SPDX-License-Identifier: Apache-2.0

public import Tables

/// An entry of an RX or TX ring; the layout is the kernel's `struct xdp_desc`.
public struct XDPDescriptor: BitwiseCopyable, Sendable, Equatable {
  /// The byte offset in the UMEM.
  public var address: UInt64
  public var length: UInt32
  /// `continued` if the frame continues in the next descriptor, otherwise 0.
  public var options: UInt32

  /// The flag for a frame that continues in the next descriptor (`XDP_PKT_CONTD`, Linux 6.6).
  public static var continued: UInt32 { 1 }

  @inlinable
  public init(address: UInt64, length: UInt32, isContinued: Bool = false) {
    self.address = address
    self.length = length
    options = isContinued ? XDPDescriptor.continued : 0
  }
}

/// The userspace ends of an AF_XDP socket's four rings.
public struct SocketRings: ~Copyable {
  /// Free chunks for the kernel to receive into.
  public var fill: ProducerRing<UInt64>
  public var receive: ConsumerRing<XDPDescriptor>
  public var transmit: ProducerRing<XDPDescriptor>
  /// Chunks of frames that have been sent.
  public var completion: ConsumerRing<UInt64>

  public init(
    fill: consuming ProducerRing<UInt64>, receive: consuming ConsumerRing<XDPDescriptor>,
    transmit: consuming ProducerRing<XDPDescriptor>, completion: consuming ConsumerRing<UInt64>
  ) {
    self.fill = fill
    self.receive = receive
    self.transmit = transmit
    self.completion = completion
  }
}

// SPDX-License-Identifier: Apache-2.0

/// What one iteration has received, as far as `WaitPolicy` needs to know.
struct Arrivals: BitwiseCopyable {
  enum Source: BitwiseCopyable, Equatable {
    case nothing
    /// The punt path, from one container or the host.
    case accessPort(slot: UInt16)
    /// The punt path, from the underlay.
    case underlay
    /// Several ports, or a queue other than the punt path.
    case mixed
  }

  var source: Source = .nothing
  /// Whether a batch had small packets. Large packets belong to few messages.
  var hasSmallPackets: Bool = false
  /// Whether a batch was part of a bulk transfer.
  var hasStream: Bool = false

  /// Whether a batch is part of a bulk transfer. Without GRO, a stream arrives in smaller batches.
  @inline(__always)
  static func isStream(bytes: UInt64, isGSO: Bool) -> Bool { bytes >= (isGSO ? 1 << 15 : 1 << 14) }

  /// Adds one batch of the punt path.
  mutating func add(packetCount: Int, bytes: UInt64, isGSO: Bool, from port: Source) {
    source = source == .nothing || source == port ? port : .mixed
    if bytes < UInt64(truncatingIfNeeded: packetCount) &* 1024 { hasSmallPackets = true }
    if Self.isStream(bytes: bytes, isGSO: isGSO) { hasStream = true }
  }
}

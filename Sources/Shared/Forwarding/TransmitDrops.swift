// SPDX-License-Identifier: Apache-2.0

/// The frames that the workers have dropped because their egress port could not take them.
public struct TransmitDrops: Equatable, Sendable {
  /// The drop reasons that are counted for each port.
  public enum Cause: Int, CaseIterable, BitwiseCopyable, Sendable {
    case ringFull, linkDown, tooLong, handoffFull, descriptorInvalid

    /// The number of cases, for workers, which cannot use `allCases`.
    @inlinable public static var count: Int { 5 }

    @inlinable
    public init?(_ reason: DropReason) {
      switch reason {
      case .transmitRingFull: self = .ringFull
      case .linkDown: self = .linkDown
      case .tooLongForPort: self = .tooLong
      case .handOverRingFull: self = .handoffFull
      case .descriptorInvalid: self = .descriptorInvalid
      default: return nil
      }
    }

    public var reason: DropReason {
      switch self {
      case .ringFull: .transmitRingFull
      case .linkDown: .linkDown
      case .tooLong: .tooLongForPort
      case .handoffFull: .handOverRingFull
      case .descriptorInvalid: .descriptorInvalid
      }
    }
  }

  private var counts: [UInt64] = Cause.allCases.map { _ in 0 }

  public init() {}

  public subscript(cause: Cause) -> UInt64 {
    get { counts[cause.rawValue] }
    set { counts[cause.rawValue] = newValue }
  }
}

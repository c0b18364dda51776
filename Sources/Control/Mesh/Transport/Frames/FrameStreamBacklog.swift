// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Keeps a TCP socket's unsent data to a few milliseconds, because no lane can overtake that data.
///
/// `TCP_NOTSENT_LOWAT` suffices only on a fast line: the kernel fills its last buffer to 64 KiB
/// whatever the limit is.
struct FrameStreamBacklog {
  var unsentLength: Int = 0
  /// The pacing rate, in bytes per second.
  var rate: Int = .max
  var roundTrip: TimeAmount = .zero

  /// 5 ms at `rate`, and at least two segments.
  private var lengthMax: Int { min(max(rate / 200, 3000), 512 << 10) }

  /// The bytes to write, unless there is a `pause`.
  var room: Int { lengthMax - unsentLength }

  /// The time until half of the limit is free; nil if it already is.
  var pause: TimeAmount? {
    let excess: Int = unsentLength - lengthMax / 2
    guard excess > 0 else { return nil }
    return .microseconds(Int64(min(max(excess * 1_000_000 / max(rate, 1), 1000), 10_000)))
  }
}

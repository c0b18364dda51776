// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Collects the signals that systemd sends to an old daemon that is still its main process, while
/// the new one starts.
struct DeferredSignals {
  private let streams: [(number: Int32, stream: SignalStream)]

  init() async {
    streams = [(SIGHUP, await SignalStream(SIGHUP)), (SIGTERM, await SignalStream(SIGTERM))]
  }

  /// Stops collecting, and returns the signals that have arrived.
  func end() async -> [Int32] {
    var arrived: [Int32] = []
    for (number, stream) in streams {
      stream.finish()
      for await _ in stream.events { arrived.append(number) }
    }
    return arrived
  }
}

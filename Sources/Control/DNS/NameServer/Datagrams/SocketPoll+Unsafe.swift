// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// A `poll` over an eventfd and several sockets.
///
/// Proof of safety: the array is passed with its true length and only for the duration of the call.
struct SocketPoll {
  private var entries: [pollfd]

  /// The caller must keep all descriptors open while polling.
  init(event: Int32, _ sockets: [DatagramSocket]) {
    entries = ([event] + sockets.map(\.descriptor)).map {
      pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
    }
  }

  mutating func wait() {
    let result = unsafe poll(&entries, nfds_t(entries.count), -1)
    guard result < 0 else { return }
    // Interrupted by a signal; `revents` is stale.
    for index in entries.indices { entries[index].revents = 0 }
  }

  var hasEvent: Bool { entries[0].revents != 0 }

  func isReady(_ index: Int) -> Bool { entries[index + 1].revents != 0 }

  /// Whether the socket has pending errors (`POLLERR`).
  func hasErrors(_ index: Int) -> Bool { entries[index + 1].revents & Int16(POLLERR) != 0 }
}

// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Waits until something has come to one of several sockets.
///
/// Proof of safety: the kernel is lent an array for the length of a call, with its true length.
struct SocketPoll {
  private var entries: [pollfd]

  /// Watches an event and sockets, which stay open meanwhile.
  init(event: Int32, _ sockets: [DatagramSocket]) {
    entries = ([event] + sockets.map(\.descriptor)).map {
      pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
    }
  }

  mutating func wait() {
    let result = unsafe poll(&entries, nfds_t(entries.count), -1)
    guard result < 0 else { return }
    // A signal came; nothing was written.
    for index in entries.indices { entries[index].revents = 0 }
  }

  /// Whether the event happened.
  var hasEvent: Bool { entries[0].revents != 0 }

  /// Whether there is anything at the socket with that number.
  func isReady(_ index: Int) -> Bool { entries[index + 1].revents != 0 }

  /// Whether the socket was told something about earlier messages.
  func hasErrors(_ index: Int) -> Bool { entries[index + 1].revents & Int16(POLLERR) != 0 }
}

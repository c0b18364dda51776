// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc

/// Reports the process's state to its service manager (sd_notify(3)).
///
/// Sound: the path is copied only if it fits, and no pointer outlives its call.
package enum SystemdNotifier {
  /// Writes to standard error, ignoring failures. Using Foundation would link 40 MB of locale data.
  package static func log(_ text: String) {
    var rest = Array(text.utf8)[...]
    while !rest.isEmpty {
      let count = unsafe rest.withUnsafeBytes {
        unsafe write(STDERR_FILENO, $0.baseAddress, $0.count)
      }
      guard count > 0 || count < 0 && errno == EINTR else { return }
      rest = rest.dropFirst(max(count, 0))
    }
  }

  /// Sends a state such as `READY=1`. Does nothing without a listener on `NOTIFY_SOCKET`.
  package static func notify(_ state: String) {
    guard let variable = unsafe getenv("NOTIFY_SOCKET") else { return }
    var path = Array(unsafe String(cString: variable).utf8)
    var address = sockaddr_un()
    guard 1...MemoryLayout.size(ofValue: address.sun_path) ~= path.count else { return }
    // A leading `@` denotes an abstract socket.
    if path[0] == UInt8(ascii: "@") { path[0] = 0 }
    address.sun_family = sa_family_t(AF_UNIX)
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: path) }
    let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard descriptor >= 0 else { return }
    defer { close(descriptor) }
    let length = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
    unsafe withUnsafeBytes(of: address) { bytes in
      let place = unsafe bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self)
      _ = unsafe sendto(descriptor, state, state.utf8.count, Int32(MSG_NOSIGNAL), place, length)
    }
  }
}

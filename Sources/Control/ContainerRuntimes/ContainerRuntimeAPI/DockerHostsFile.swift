// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import Inet

/// Rewrites the file that Docker mounts as a container's `/etc/hosts`.
///
/// Docker maps the hostname to the bridge address, which applications would then advertise to
/// remote peers that cannot reach it.
package struct DockerHostsFile: Equatable, Sendable {
  /// In bytes. Larger files are skipped, since the container can write to the file.
  private static let lengthMax: Int = 1 << 20

  /// The path on the host.
  package let path: String
  /// The container's host name, with its domain if it has one.
  package let hostname: String

  package init(path: String, hostname: String?, domain: String?) {
    self.path = path
    self.hostname = TerminalSanitiser.line(
      [hostname, domain].compactMap(\.self).filter { !$0.isEmpty }.joined(separator: "."))
  }

  /// Returns `old` with the hostname mapped to `addresses` and the `more` lines added. Loopback
  /// mappings are preserved.
  package func text(_ old: String, _ addresses: [IPv4Address], more: [String] = []) -> String {
    let short: Substring = hostname.prefix { $0 != "." }
    let names: String = short == hostname ? hostname : "\(hostname) \(short)"
    let kept: [String] = old.split(separator: "\n").map(String.init).filter { line in
      let words: [Substring] = line.split(whereSeparator: \.isWhitespace)
      let isOwn: Bool = words.dropFirst().first == hostname[...]
      return !more.contains(line) && (!isOwn || line.hasPrefix("127.") || words.first == "::1")
    }
    return (kept + more + addresses.map { "\($0)\t\(names)" }).map { $0 + "\n" }.joined()
  }

  /// Rewrites the file in place, unless it is a user's bind mount. `root` is prepended to the path.
  package func rewrite(
    for container: String, _ addresses: [IPv4Address], more: [String] = [], below root: String = ""
  ) throws(RequestValidationError) {
    guard path.hasSuffix("/containers/\(container)/hosts"), !hostname.isEmpty, !addresses.isEmpty
    else { return }
    let file = URL(filePath: root + path)
    do {
      let size: Any? = try FileManager.default.attributesOfItem(atPath: root + path)[.size]
      guard Int("\(size ?? 0)") ?? 0 <= Self.lengthMax else { return }
      let old = String(decoding: try Data(contentsOf: file), as: UTF8.self)
      let new: String = text(old, addresses, more: more)
      if new != old { try Data(new.utf8).write(to: file) }
    } catch {
      throw RequestValidationError("\(path) cannot be written", accepted: "weftd access to it")
    }
  }
}

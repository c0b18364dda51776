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

  /// Returns `old` without the hostname's entries for these addresses.
  package func text(_ old: String, without addresses: Set<IPv4Address>) -> String {
    old.split(separator: "\n", omittingEmptySubsequences: false).filter { line in
      let words: [Substring] = line.split(whereSeparator: \.isWhitespace)
      return words.dropFirst().first != hostname[...]
        || IPv4Address(String(words[0])).map(addresses.contains) != true
    }.joined(separator: "\n")
  }

  /// Docker 28 writes an address from a plugin's IPAM as `::ffff:10.40.0.2`. glibc's `hostname -i`
  /// prints that form, and musl finds no IPv4 address for the name.
  package static func unmapping(_ address: IPv4Address, in old: String) -> String {
    old.replacing("\n::ffff:\(address)\t", with: "\n\(address)\t")
  }

  /// Changes a container's file in place, unless it is a user's bind mount.
  package static func edit(
    _ path: String, of container: String, _ change: (String) -> String
  ) throws(RequestValidationError) {
    guard path.hasSuffix("/containers/\(container)/hosts") else { return }
    let file = URL(filePath: path)
    do {
      let size: Any? = try FileManager.default.attributesOfItem(atPath: path)[.size]
      guard Int("\(size ?? 0)") ?? 0 <= lengthMax else { return }
      let old = String(decoding: try Data(contentsOf: file), as: UTF8.self)
      let new: String = change(old)
      if new != old { try Data(new.utf8).write(to: file) }
    } catch {
      throw RequestValidationError("\(path) cannot be written", accepted: "weftd access to it")
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import Inet

/// The file that Docker mounts at a container's `/etc/hosts` (hosts(5)).
///
/// Docker gives the container's own name the address on its bridge, which programs then tell to
/// their peers on other hosts.
package struct DockerHostsFile: Equatable, Sendable {
  /// Bytes of the longest file that is changed; its container may write to it.
  private static let lengthMax: Int = 1 << 20

  /// Where it is on the host.
  package let path: String
  /// The container's host name, with its domain if it has one.
  package let hostname: String

  /// Describes the file of a container that has this host name and domain.
  package init(path: String, hostname: String?, domain: String?) {
    self.path = path
    self.hostname = [hostname, domain].compactMap(\.self).filter { !$0.isEmpty }
      .joined(separator: ".")
  }

  /// A text in which the host name has these addresses, and which has the lines of `more`.
  ///
  /// Who has given it an address of loopback keeps that.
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

  /// Changes the file in its place, if it is Docker's own for this container and not one that
  /// somebody has mounted there; `root` is put before its path.
  package func rewrite(
    for container: String, _ addresses: [IPv4Address], more: [String] = [], below root: String = ""
  ) throws(RequestError) {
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
      throw RequestError("\(path) cannot be written", accepted: "weftd access to it")
    }
  }
}

// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import DockerClient
import Inet

/// Undoes weftd's edits of a Docker container's `/etc/hosts`.
///
/// Docker writes the file anew at each start, and weftd then edits it without a `ReplacedFile`
/// block. The original entries therefore come from Docker's inspection.
struct DockerHostsEntries {
  /// Ends each line of `--add-host` that weftd writes.
  static let marker: String = " # weft attach"

  let inspection: JSONValue

  var pid: Int32? {
    guard case .integer(let number) = inspection["State"]["Pid"] else { return nil }
    return Int32(exactly: number)
  }

  private var file: DockerHostsFile {
    DockerHostsFile(
      path: inspection["HostsPath"].string ?? "", hostname: inspection["Config"]["Hostname"].string,
      domain: inspection["Config"]["Domainname"].string)
  }

  /// The addresses to which Docker maps the hostname.
  private var dockerAddresses: [String] {
    guard case .object(let networks) = inspection["NetworkSettings"]["Networks"] else { return [] }
    return networks.filter { $0.key != DockerProxyEndpointOptions.network }
      .sorted { $0.key < $1.key }
      .flatMap { [$0.value["IPAddress"], $0.value["GlobalIPv6Address"]] }
      .compactMap(\.string).filter { !$0.isEmpty }
  }

  /// Returns nil if Docker has no such container.
  static func inspect(_ container: String) throws(DockerError) -> DockerHostsEntries? {
    let found: JSONValue? = try GeneratedConfigFile.dockerClient.get(
      "/containers/\(container)/json")
    return found.map { DockerHostsEntries(inspection: $0) }
  }

  /// Prints a warning instead of throwing, because the detach has already succeeded.
  func restore(freed: Set<IPv4Address>, isAttached: Bool) {
    do {
      try DockerHostsFile.edit(file.path, of: inspection["Id"].string ?? "") {
        restored($0, freed: freed, isAttached: isAttached)
      }
    } catch {
      StandardError.write("weft: \(file.path) cannot be restored; restart the container")
    }
  }

  private func restored(_ old: String, freed: Set<IPv4Address>, isAttached: Bool) -> String {
    let pruned: String = file.text(old, without: freed)
    guard !isAttached else { return pruned }
    var lines: [Substring] = pruned.split(separator: "\n", omittingEmptySubsequences: false)
    lines.removeAll { $0.hasSuffix(Self.marker) }
    let hostname: String = file.hostname
    let isMapped: Bool = lines.contains { line in
      line.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace).contains(hostname[...])
    }
    if !isMapped, !hostname.isEmpty {
      let short: Substring = hostname.prefix { $0 != "." }
      let names: String = short == hostname ? hostname : "\(hostname) \(short)"
      if lines.last?.isEmpty == true { lines.removeLast() }
      lines += dockerAddresses.map { "\($0)\t\(names)" } + [""]
    }
    return lines.joined(separator: "\n")
  }
}

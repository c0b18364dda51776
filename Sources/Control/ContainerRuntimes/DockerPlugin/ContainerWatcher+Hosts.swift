// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import FoundationEssentials
import Inet
import Logging

// Keeps the containers' own entries in their /etc/hosts right.
extension ContainerWatcher {
  /// Maps the container's hostname to its overlay addresses.
  func rewrite(_ file: DockerHostsFile, of container: String, _ addresses: [IPv4Prefix]) {
    guard !file.hostname.isEmpty, !addresses.isEmpty else { return }
    let more: [String] = records[Self.short(container)]?.hosts ?? []
    edit(file.path, of: container) { file.text($0, addresses.map(\.address), more: more) }
  }

  func rewriteHosts(of container: DockerContainer) async {
    let addresses: [IPv4Prefix] = await addresses(in: links.path(container.shortIdentifier))
    rewrite(container.hostsFile, of: container.Id, addresses)
  }

  /// See `DockerHostsFile.unmapping`. While Docker itself starts, `identifier` is nil.
  func unmapHostsEntry(for address: IPv4Address, of identifier: String?) async {
    for directory in await directories(of: identifier)
    where FileManager.default.fileExists(atPath: "\(directory)/hosts") {
      edit("\(directory)/hosts", of: String(directory.suffix(64))) {
        DockerHostsFile.unmapping(address, in: $0)
      }
    }
  }

  /// Docker does not recognise an unmapped entry when the container leaves the network.
  func removeHostsEntries(for addresses: Set<IPv4Address>, of container: DockerContainer) {
    guard !addresses.isEmpty else { return }
    let file: DockerHostsFile = container.hostsFile
    edit(file.path, of: container.Id) { file.text($0, without: addresses) }
  }

  /// Failures are only logged.
  private func edit(_ path: String, of container: String, _ change: (String) -> String) {
    if (try? DockerHostsFile.edit(path, of: container, change)) != nil { return }
    // Under systemd, Docker's data directory is read-only in our mount namespace.
    do { try DockerHostsFile.edit("/proc/1/root" + path, of: container, change) } catch {
      logger.warning(
        "container", metadata: ["container": "\(Self.short(container))", "problem": "\(error)"])
    }
  }
}

extension DockerContainer {
  fileprivate var hostsFile: DockerHostsFile {
    DockerHostsFile(path: HostsPath ?? "", hostname: Config.Hostname, domain: Config.Domainname)
  }
}

// SPDX-License-Identifier: Apache-2.0

import ContainerComponents
import ContainerRuntimeAPI
import FoundationEssentials
import Inet
import Logging

// Keeps the containers' own entries in their /etc/hosts right.
extension ContainerWatcher {
  func perform(_ wanted: HostsEdit) { edit(wanted.file.path, of: wanted.fullID, wanted.apply) }

  /// See `DockerHostsFile.unmapping`. While Docker itself starts, `identifier` is nil.
  func unmapHostsEntry(for address: IPv4Address, of identifier: String?) {
    for directory in files.directories(of: identifier)
    where FileManager.default.fileExists(atPath: "\(directory)/hosts") {
      edit("\(directory)/hosts", of: String(directory.suffix(64))) {
        DockerHostsFile.unmapping(address, in: $0)
      }
    }
  }

  /// Failures are only logged.
  private func edit(_ path: String, of container: String, _ change: (String) -> String) {
    // Under systemd, Docker's data directory is read-only in our mount namespace.
    if (try? DockerHostsFile.edit(path, of: container, change)) != nil { return }
    do { try DockerHostsFile.edit("/proc/1/root" + path, of: container, change) } catch {
      logger.warning(
        "container",
        metadata: ["container": "\(DockerName.short(container))", "problem": "\(error)"])
    }
  }
}

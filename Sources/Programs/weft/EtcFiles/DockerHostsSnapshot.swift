// SPDX-License-Identifier: Apache-2.0

import APICore
import DockerClient

/// A Docker container's `/etc/hosts` before an attach request, during which weftd edits the file.
struct DockerHostsSnapshot {
  let pid: Int32
  let contents: [UInt8]?

  /// Only warns if Docker does not answer, because weftd may use another socket.
  init?(container name: String) {
    let container: DockerHostsEntries?
    do { container = try DockerHostsEntries.inspect(name) } catch {
      StandardError.write(
        TerminalSanitiser.line(
          "weft: cannot save the /etc/hosts of \(name) for 'weft detach': \(error.message)"))
      return nil
    }
    guard let process: Int32 = container?.pid else { return nil }
    pid = process
    contents = ContainerEtcFiles(pid: pid, netns: nil).contents(of: "hosts")
  }
}

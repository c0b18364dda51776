// SPDX-License-Identifier: Apache-2.0

import APICore
package import DockerClient

extension DockerClient {
  /// Gives running containers that mount the socket at `path` its current inode. Returns a message
  /// for each failure.
  ///
  /// A bind mount keeps the previous listener's socket, or the directory that Docker put there.
  package func remountSocket(at path: String) -> [String] {
    var failures: [String] = []
    for summary in list("") {
      for mount in summary["Mounts"].elements
      where [path, "/var" + path].contains(mount["Source"].string) {
        let container: JSONValue = inspect(summary)
        guard case .integer(let process) = container["State"]["Pid"], process > 0,
          let target = mount["Destination"].string
        else { continue }
        do {
          try ChildProcesses.replaceMount(
            at: target, of: Int32(clamping: process), by: path,
            isReadOnly: mount["RW"] != .flag(true))
        } catch {
          failures.append(
            "cannot mount the proxy's new socket in \(Self.name(of: container)): \(error); "
              + "recreate that container")
        }
      }
    }
    return failures
  }
}

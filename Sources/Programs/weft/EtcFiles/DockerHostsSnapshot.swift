// SPDX-License-Identifier: Apache-2.0

import DockerClient

/// A Docker container's `/etc/hosts` before an attach request, during which weftd edits the file.
struct DockerHostsSnapshot {
  private struct Container: Decodable {
    let state: State

    enum CodingKeys: String, CodingKey { case state = "State" }
  }

  private struct State: Decodable {
    let pid: Int32

    enum CodingKeys: String, CodingKey { case pid = "Pid" }
  }

  let pid: Int32
  let contents: [UInt8]?

  init?(container name: String) {
    let docker: DockerClient = GeneratedConfigFile.dockerClient
    guard let container: Container = try? docker.get("/containers/\(name)/json") else { return nil }
    pid = container.state.pid
    contents = ContainerEtcFiles(pid: pid, netns: nil).contents(of: "hosts")
  }
}

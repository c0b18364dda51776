// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import DockerClient
import FoundationEssentials
import HostAPI
import IPAMAPI
import StatusAPI

struct StopCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "stop",
    abstract: "Stop Weft on this host, until 'weft start' or 'weft launch'.",
    usage: "weft stop [--socket <path>] [--to-weave]",
    discussion: """
      Stops weftd and the Docker proxy, and disables start at boot. Open proxy connections \
      continue. With the configuration written by 'weft launch', containers keep their interfaces \
      and addresses, but their traffic is dropped until weftd is back. To leave the cluster \
      permanently, run 'weft reset' first.

      EXAMPLES
        weft stop
        weft stop && weft start

      EXIT CODES
        0     weftd stopped, or was not running
        1     weftd cannot be stopped from here
        64    usage error
        69    weftd did not exit in time
        77    permission denied: run as root
      """)

  @OptionGroup var daemon: DaemonSocketOptions

  @Flag(help: "Roll back the migration from Weave Net and delete Weft's data.")
  var toWeave: Bool = false

  func run() throws {
    try DaemonLauncher.takeTurn()
    guard !toWeave || WeaveMigration.hasBegun else {
      throw LaunchFailure("this host was not migrated from Weave Net: omit --to-weave")
    }
    let file = try GeneratedConfigFile.read() ?? GeneratedConfigFile([])
    let own: String = file.socketPath
    let path = daemon.chosenPath ?? own
    let service = DaemonLauncher(socketPath: path, isLaunched: path == own)
    if path == own {
      try DockerProxyLauncher.stop()
      disconnectContainersIfReset(file)
    }
    let didRun = try service.stop()
    if !didRun { _ = try? DaemonTasks.endLease.run(.init()) }
    try service.setStartAtBoot(false)
    guard !toWeave else { return try giveBack() }
    if path == own, file.hasDocker { StandbyLauncher().startIfNeeded() }
    print(
      didRun
        ? "Weft has stopped; \(InstalledHost.current.startCommand) starts it again."
        : "Weft is not running; nothing is forwarded any more.")
    if path == own, LaunchOptions.variable("DOCKER_HOST") == DockerProxyLauncher.address {
      StandardError.write(
        "weft: to use docker in this shell meanwhile: eval $(weft env --restore)")
    }
    if path == own, DockerContext.isSelected {
      StandardError.write("weft: to use docker meanwhile: docker context use default")
    }
  }

  /// Removes the Docker endpoints that a reset has left without interfaces, while their driver
  /// still answers.
  private func disconnectContainersIfReset(_ file: GeneratedConfigFile) {
    let client = APIClient(socketPath: file.socketPath, timeout: .seconds(2))
    guard let status = try? client.call(API.status), status.allocation?.phase == .left,
      status.docker == true
    else { return }
    let docker: DockerClient = GeneratedConfigFile.dockerClient
    for message in docker.disconnectContainers(fromDriver: file.dockerDriver) {
      StandardError.write("weft: \(message)")
    }
  }

  /// Rolls back to Weave Net and removes the configuration, so that the next launch migrates again.
  private func giveBack() throws {
    let file: GeneratedConfigFile? = try GeneratedConfigFile.read()
    try WeaveMigration.giveBack(file: file == nil ? nil : GeneratedConfigFile.path)
    if let file, !file.isPackageDefault {
      try StagedConfiguration.keepCopy()
      try FileManager.default.removeItem(atPath: GeneratedConfigFile.path)
    }
    print(
      """
      Weft has stopped, and Weave Net has its containers back; newer ones have no network.
      Its data is out of date: run 'docker rm -v weave weavedb', then 'weave launch' with a peer.
      """)
  }
}

// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials

/// `weft stop`.
struct Stop: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    abstract: "Stop Weft on this host, until the next 'weft launch'.",
    usage: "weft stop [--socket <path>] [--to-weave]",
    discussion: """
      Ends weftd and the proxy for Docker, whose open connections go on. \
      It is not started at boot any more. With the file \
      that 'weft launch' writes, containers keep their interfaces and addresses; their frames are \
      dropped until weftd is back. To leave the cluster for good, run 'weft reset' first.

      EXAMPLES
        weft stop
        weft stop && weft launch

      EXIT CODES
        0     weftd has ended, or did not run
        1     weftd cannot be ended from here
        64    the command line is wrong
        69    weftd did not end in time
        77    no permission: run it as root
      """)

  @OptionGroup var daemon: SocketOptions

  @Flag(help: "Give back to Weave Net what 'weft launch' has taken over, and delete Weft's data.")
  var toWeave: Bool = false

  func run() throws {
    try LaunchFailure.told {
      try DaemonService.takeTurn()
      guard !toWeave || WeaveMove.hasBegun else {
        throw LaunchFailure("nothing here is taken over from Weave Net: leave --to-weave out")
      }
      let own = (try LaunchFile.read() ?? LaunchFile([])).socketPath
      let path = daemon.socket ?? LaunchOptions.variable("WEFT_SOCKET") ?? own
      let service = DaemonService(socketPath: path, isLaunched: path == own)
      if path == own { try ProxyService.stop() }
      let didRun = try service.stop()
      // The kernel would go on carrying frames for a weftd that was killed.
      if !didRun { _ = try? Errand(name: "end", failure: "").run(["lease"]) }
      try service.setStartAtBoot(false)
      guard !toWeave else { return try giveBack() }
      print(
        didRun
          ? "Weft has stopped; 'weft launch' starts it again."
          : "Weft does not run; nothing is forwarded any more.")
      if path == own, LaunchOptions.variable("DOCKER_HOST") == ProxyService.address {
        StandardError.write("weft: for docker in this shell until then: eval $(weft env --restore)")
      }
    }
  }

  /// Without its file the next launch is a first one again.
  private func giveBack() throws {
    let file: LaunchFile? = try LaunchFile.read()
    try WeaveMove.giveBack(file: file == nil ? nil : LaunchFile.path)
    if let file, !file.isStarter {
      try LaunchDraft.keepCopy()
      try FileManager.default.removeItem(atPath: LaunchFile.path)
    }
    print(
      """
      Weft has stopped, and Weave Net has its containers back; newer ones have no network.
      Its data is out of date: run 'docker rm -v weave weavedb', then 'weave launch' with a peer.
      """)
  }
}

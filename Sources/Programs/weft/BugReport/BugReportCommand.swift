// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import FoundationEssentials
import Glibc

struct BugReportCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "bugreport",
    abstract: "Write an archive to attach to a bug report.",
    discussion: """
      Collects this host's versions, configuration, status, doctor's findings, metrics, logs, \
      interfaces, routes and firewall rules. Works without a running weftd, and sends nothing.

      The archive has no passwords, keys, tokens, packets or flow records. It does have the names \
      and addresses of hosts and containers, and the policies: read it before you publish it.

      EXAMPLES
        weft bugreport
        ssh host-b weft bugreport -o - > host-b.tar.gz

      EXIT CODES
        0     success, even if some parts could not be collected
        1     the archive cannot be written
        64    usage error
        77    permission denied: run as root
      """)

  @Option(
    name: .shortAndLong,
    help: ArgumentHelp(
      "The archive; - is standard output (default: weft-bugreport-HOST-TIME.tar.gz).",
      valueName: "file"), completion: .file())
  var output: String?

  @Option(
    help: ArgumentHelp(
      "The configuration file (default: the one written by 'weft launch').", valueName: "file"),
    completion: .file())
  var config: String?

  @OptionGroup var daemon: DaemonSocketOptions

  func validate() throws {
    guard output != "-" || !StandardOutput.isTerminal else {
      throw ValidationError("standard output is a terminal: redirect it, or give a file")
    }
  }

  func run() throws {
    guard geteuid() == 0 else {
      throw LaunchFailure("a bug report requires root: use sudo", code: .permission)
    }
    let now = Date()
    let host: String = FileIO.text("/proc/sys/kernel/hostname").filter {
      DockerName.isName("\($0)")
    }
    let time: String = now.ISO8601Format().filter { (sign: Character) in !":-".contains(sign) }
    let name: String = "weft-bugreport-\(host.prefix(32))-\(time)"
    var archive = TarArchive(modified: Int(now.timeIntervalSince1970))
    for file in BugReportCollector(config: config, socket: daemon.chosenPath).files() {
      archive.add("\(name)/\(file.name)", Array(file.text.utf8))
    }
    let path: String = output ?? "\(name).tar.gz"
    try FileIO.create(path, with: archive.gzipped)
    guard path != "-" else { return }
    print(path)
    StandardOutput.flush()
    StandardError.write("The archive has names and addresses, but no passwords, keys or tokens.")
  }
}

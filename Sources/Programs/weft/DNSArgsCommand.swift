// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import DNSAPI

struct DNSArgsCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-args",
    abstract: "Print the 'docker run' options that make weftd a container's DNS server.",
    usage: "weft dns-args [--socket <path>]",
    discussion: """
      The output has no trailing newline, and is empty if DNS is disabled. It uses the host's \
      address from 'weft expose' if there is one, otherwise the built-in resolver address.

      EXAMPLES
        docker run $(weft dns-args) debian:12 getent hosts c1

      \(ExitCodeHelp.section())
      """)

  @OptionGroup var daemon: DaemonSocketOptions

  func run() throws {
    let names: DNSStatusReport
    do { names = try daemon.client.call(API.names) } catch {
      guard case .refused(404, _) = error else { throw ErrorReporter.exit(error) }
      return StandardError.write("weft: \(error)")
    }
    guard names.hasContainerNameserver else { throw ErrorReporter.exit(withoutServer: names) }
    print(TextReport.resolverArguments(names), terminator: "")
  }
}

// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import ReportText
import Reports

/// `weft dns-args`.
struct ResolverArguments: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-args",
    abstract: "Print the options with which 'docker run' has a container ask weftd for names.",
    usage: "weft dns-args [--socket <path>]",
    discussion: """
      Prints them without a line break. The address is the one that 'weft expose' gave to this \
      host, or else the resolver's. If weftd keeps no names, nothing is printed.

      EXAMPLES
        docker run $(weft dns-args) debian:12 getent hosts c1

      EXIT CODES
        0     printed
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @OptionGroup var daemon: SocketOptions

  func run() throws {
    let names = try daemon.ask { client throws(ControlClientError) -> NamesReport? in
      do throws(ControlClientError) { return try client.call(API.names) } catch {
        guard case .refused(404, _) = error else { throw error }
        StandardError.write("weft: \(error)")
        return nil
      }
    }
    guard let names else { return }
    guard names.hasContainersServer else { throw Failure.exit(withoutServer: names) }
    print(TextReport.resolverArguments(names), terminator: "")
  }
}

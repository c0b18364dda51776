// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Glibc
import Inet
import ReportText
import Reports

struct PsCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "ps",
    abstract: "List the containers on the overlay.",
    discussion: """
      Prints one line per container: its Kubernetes pod, Docker ID or network namespace, then its \
      MAC address and IP addresses, and a Docker container's name as name:NAME. \
      A namespace in /run/netns is shown by name. If the container \
      cannot pass traffic, the line ends with 'down' and the reason. A memif port shows its \
      socket, and '(no client)' while disconnected. Containers whose interface is gone are not \
      listed.

      'weft ps weave:expose' lists the host itself, if it is exposed. When invoked as 'weave' \
      through a symlink, prints Weave Net's format: the host first, and only addresses after the \
      MAC address.

      EXAMPLE
        $ weft ps
        c1       02:00:00:00:00:0a 10.32.0.1/12
        pid 4242 02:00:00:00:00:0b 10.32.0.2/12 192.168.7.2/24

      EXIT CODES
        0     success
        1     weftd failed
        64    usage error
        69    weftd is not responding
        77    permission denied on weftd's socket
      """)

  @Argument(
    help: ArgumentHelp(
      "Show only these containers, by listed identifier or by name.", valueName: "container"))
  var containers: [String] = []

  @Flag(
    inversion: .prefixedNo,
    help: "Show Docker's names. The default, unless selected containers are printed to a script.")
  var names: Bool?

  @OptionGroup var connection: APIClientOptions

  func run() throws {
    try connection.show(
      connection.daemon.withClient(listed),
      as: { WeaveCompatibility.isUsed ? WeaveCompatibleRenderer.containers($0) : text($0) })
  }

  private func text(_ attachments: [AttachmentReport]) -> String {
    var attachments: [AttachmentReport] = attachments
    // Scripts read a container's addresses from the end of `weft ps CONTAINER`.
    let showsNames: Bool = names ?? (containers.isEmpty || isatty(STDOUT_FILENO) == 1)
    for index in attachments.indices where !showsNames { attachments[index].containerName = nil }
    return TextReport.text(attachments)
  }

  /// Returns the selected attachments in argument order.
  private func listed(by client: ControlClient) throws(ControlClientError) -> [AttachmentReport] {
    var all: [AttachmentReport] = try client.call(API.listAttachments)
    guard !containers.isEmpty else {
      return WeaveCompatibility.isUsed && !connection.json
        ? try client.call(API.listHostAttachments) + all : all
    }
    if containers.contains(AttachmentReport.host) {
      all += try client.call(API.listHostAttachments)
    }
    return containers.flatMap { Self.meant(by: $0, among: all, client) }
  }

  /// Finds attachments by name, then by ID prefix, since a name like "db" is also a valid prefix.
  private static func meant(
    by word: String, among all: [AttachmentReport], _ client: ControlClient
  ) -> [AttachmentReport] {
    let addresses: [String] = (try? client.call(API.lookUp, word)) ?? []
    let named: [AttachmentReport] = all.filter { one in
      word == one.title || word == one.netns || word == ContainerNamespace.label(one.netns)
        || one.addresses.contains { addresses.contains("\($0.address)") }
    }
    guard named.isEmpty, addresses.isEmpty, !word.isEmpty else { return named }
    return all.filter { $0.container?.hasPrefix(word.prefix(12)) == true }
  }
}

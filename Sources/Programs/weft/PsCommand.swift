// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import DNSAPI
import Flows
import Glibc
import HostAPI
import Inet
import Queries

struct PsCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "ps",
    abstract: "List the containers on the overlay.",
    discussion: """
      Prints one line per container: its Kubernetes pod, Docker ID or network namespace, then its \
      MAC address and IP addresses, and a Docker container's name as name:NAME. \
      A namespace in /run/netns is shown by name. If the container \
      cannot pass traffic, the line ends with 'down' and the reason. A memif port shows its \
      socket, and '(no client)' while disconnected. With --all, stopped containers of Docker and \
      podman follow, with the addresses that they will get back. \
      With --all-hosts, each line begins with the container's host. On a terminal the \
      output is a table with a header.

      'weft ps weave:expose' lists the host itself, if it is exposed. When invoked as 'weave' \
      through a symlink, prints Weave Net's format: the host first, and only addresses after the \
      MAC address.

      EXAMPLE
        $ weft ps | cat
        c1       02:00:00:00:00:0a 10.32.0.1/12
        pid 4242 02:00:00:00:00:0b 10.32.0.2/12 192.168.7.2/24

      EXIT CODES
        0     success
        1     weftd failed, or a given container is not attached
        3     a host did not answer and is missing from the output
      \(ExitCodeHelp.commonLines)
      """)

  @Argument(
    help: ArgumentHelp(
      "Show only these containers, by listed identifier or by name.", valueName: "container"))
  var containers: [String] = []

  @Flag(
    inversion: .prefixedNo,
    help: "Show Docker's names. The default, unless selected containers are printed to a script.")
  var names: Bool?

  @Flag(name: [.customShort("a"), .customLong("all")], help: "Also show stopped containers.")
  var showsStopped: Bool = false

  @OptionGroup var hosts: HostSelection

  @OptionGroup var connection: APIClientOptions

  private var listing: APIRequest<Void, [AttachmentReport]> {
    showsStopped ? API.listAllAttachments : API.listAttachments
  }

  func run() throws {
    guard !hosts.allHosts else { return try listCluster() }
    let all: [AttachmentReport] = try connection.daemon.withHost(hosts.host, candidates)
    let matches: [[AttachmentReport]] = matches(among: all)
    try connection.show(
      containers.isEmpty ? all : matches.flatMap(\.self),
      as: { WeaveCompatibility.isUsed ? WeaveCompatibleRenderer.containers($0) : text($0) })
    if !WeaveCompatibility.isUsed { try require(matches, on: hosts.host ?? "this host") }
  }

  private func listCluster() throws {
    var answer: ClusterAnswer<[AttachmentReport]> = try connection.daemon.ask(
      containers == [AttachmentReport.host] ? API.listHostAttachments : listing, ())
    let matches: [[AttachmentReport]] = matches(among: answer.hosts.flatMap { $0.response ?? [] })
    for index in answer.hosts.indices where !containers.isEmpty {
      answer.hosts[index].response?.removeAll { !matches.joined().contains($0) }
    }
    try connection.show(answer) { $0.table(hasHeader: StandardOutput.isTerminal, text) }
    try answer.requireAllHosts()
    try require(matches, on: "any host")
  }

  private func require(_ matches: [[AttachmentReport]], on place: String) throws {
    let unknown: [String] = zip(containers, matches)
      .filter { $1.isEmpty && $0 != AttachmentReport.host }.map(\.0)
    for word in unknown { StandardError.write("weft: no container '\(word)' on \(place)") }
    if !unknown.isEmpty, !showsStopped {
      StandardError.write("weft: --all also lists stopped containers")
    }
    guard unknown.isEmpty else { throw ExitCode.failure }
  }

  private func text(_ attachments: [AttachmentReport]) -> String {
    var attachments: [AttachmentReport] = attachments
    // Scripts read a container's addresses from the end of `weft ps CONTAINER`.
    let showsNames: Bool = names ?? (containers.isEmpty || StandardOutput.isTerminal)
    for index in attachments.indices where !showsNames { attachments[index].containerName = nil }
    return StandardOutput.isTerminal ? TextReport.table(attachments) : TextReport.text(attachments)
  }

  private func candidates(of client: HostClient) throws(APIClientError) -> [AttachmentReport] {
    var all: [AttachmentReport] = try client.call(listing)
    guard !containers.isEmpty else {
      return WeaveCompatibility.isUsed && !connection.json
        ? try client.call(API.listHostAttachments) + all : all
    }
    if containers.contains(AttachmentReport.host) {
      all += try client.call(API.listHostAttachments)
    }
    return all
  }

  /// Returns the attachments for each argument.
  private func matches(among all: [AttachmentReport]) -> [[AttachmentReport]] {
    containers.map { Self.meant(by: $0, among: all, connection.daemon.client) }
  }

  /// Finds attachments by name, then by ID prefix, since a name like "db" is also a valid prefix.
  private static func meant(
    by word: String, among all: [AttachmentReport], _ client: APIClient
  ) -> [AttachmentReport] {
    let addresses: [String] = (try? client.call(API.lookUp, word)) ?? []
    let named: [AttachmentReport] = all.filter { one in
      word == one.title || word == one.netns || word == ContainerNamespace.label(one.netns)
        || one.addresses.contains { addresses.contains("\($0.address)") }
    }
    guard named.isEmpty, addresses.isEmpty, !word.isEmpty else { return named }
    return ContainerIndex(attachments: all, dns: try? client.call(API.names))
      .containers(withID: word).flatMap(\.attachments)
  }
}

// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import Flows
import Policy

struct WhyCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "why",
    abstract: "Diagnose why one container cannot reach another.",
    discussion: """
      Checks the service and its replicas, the subnets, the policies at both ends, the path to the \
      other host, and the outcome of the last matching connection. Sends no traffic. In a mesh \
      with keys or a password, any host asks the hosts of both ends. Otherwise run it on the host \
      of either container.

      EXAMPLES
        weft why web db 5432
        weft why web 10.32.0.7 icmp
        weft why camera 239.1.1.1 5004/udp

      EXIT CODES
        0     no problem found
        1     weftd rejected the request or failed
        2     a problem was found
      \(ExitCodeHelp.commonLines)
      """)

  @Argument(help: "The source: an address, a container, a host, or a pod as namespace/name.")
  var from: String

  @Argument(help: "The destination: an address, container, pod, host, service or group.")
  var to: String

  @Argument(help: "The destination port, like 80, 53/udp, 9/sctp or icmp.")
  var port: String

  @OptionGroup var connection: APIClientOptions

  func run() throws {
    let question = PolicyTestRequest(from: from, to: to, port: port)
    try ArgumentParsers.check(question.numbers)
    var diagnosis: ConnectivityDiagnosis = try connection.daemon.withClient {
      client throws(APIClientError) in
      guard var group = GroupDiagnosis(question, daemon: client) else {
        return try ClusterDiagnosis(question, daemon: client).run()
      }
      return try group.run()
    }
    if let sentence = ResolverCheck(connection.daemon.client)?.sentence(client: from, server: to) {
      diagnosis.add(.note, "name", sentence)
    }
    try connection.show(diagnosis, as: \.text)
    if diagnosis.hasProblem { throw ExitCode(2) }
  }
}

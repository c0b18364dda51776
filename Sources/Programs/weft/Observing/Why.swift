// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Flows
import Policy
import Reports

/// `weft why`.
struct Why: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    abstract: "Say why one container does not reach another one.",
    discussion: """
      Looks at the service and its replicas, the subnets, the policies at both ends, the way to \
      the other host, and what became of the last such connection. Nothing is sent. Ask on the \
      host of one of the two.

      EXAMPLES
        weft why web db 5432
        weft why web 10.32.0.7 icmp

      EXIT CODES
        0     nothing is known to be in the way
        1     weftd refused or failed
        2     something is in the way
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(help: "An address, a container's name, or a pod as namespace/name.")
  var from: String

  @Argument(help: "The same, or a service.")
  var to: String

  @Argument(help: "Like 80, 53/udp, 9/sctp or icmp.")
  var port: String

  @OptionGroup var connection: ConnectionOptions

  func run() throws {
    let question: PolicyQuestion = PolicyQuestion(from: from, to: to, port: port)
    try Reading.check(question.numbers)
    let diagnosis: Diagnosis = try connection.daemon.call(API.diagnose, question)
    try connection.show(diagnosis, as: \.text)
    if diagnosis.hasProblem { throw ExitCode(2) }
  }
}

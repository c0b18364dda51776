// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Policy
import ReportText
import Reports

/// `weft policy`.
struct PolicyCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "policy", abstract: "Say who may talk to whom, on all hosts.",
    discussion: """
      A policy is a NetworkPolicy of Kubernetes, in YAML or JSON. It chooses containers by label, \
      name or subnet. Those have only the connections that some policy admits.

      EXAMPLES
        weft policy apply db.yaml
        weft policy suggest | weft policy apply --report-only -
        weft policy ls
        weft policy test web db 5432
        weft policy rm db

      EXIT CODES
        0     done; of test: admitted
        1     a file is wrong, or weftd refused or failed
        2     of test: a connection would be refused
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """,
    subcommands: [Apply.self, ListAll.self, Remove.self, Test.self, SuggestPolicy.self])

  struct Apply: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Have policies hold, all or none, in the place of those with their names.")

    @Argument(help: ArgumentHelp("Files with policies; - is standard input.", valueName: "file"))
    var files: [String]

    @Flag(
      help: "Have them refuse nothing; 'weft flows --verdict would-refuse' shows what they would.")
    var reportOnly: Bool = false

    @OptionGroup var connection: ConnectionOptions

    func run() throws {
      var policies: [NetworkPolicy] = []
      do throws(RequestError) {
        for file in files {
          let bytes = try InputFile.bytes(file, limit: PolicyFile.lengthMax)
          let known = Set(policies.map(\.fullName))
          let more = try PolicyFile.read(bytes, name: file)
          for one in more where known.contains(one.fullName) {
            throw RequestError(
              "\(file): \(one.fullName) is in an earlier file", accepted: "each its own name")
          }
          policies += more
        }
      } catch {
        StandardError.write("weft: \(error)")
        throw ExitCode.failure
      }
      try connection.show(
        reportOnly ? API.applyReportOnlyPolicies : API.applyPolicies, policies,
        as: { TextReport.text(ofPolicies: $0) })
    }
  }

  struct ListAll: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "ls", abstract: "List all policies, also those of Kubernetes.")

    @OptionGroup var connection: ConnectionOptions

    func run() throws {
      try connection.show(API.listPolicies, as: { TextReport.text(ofPolicies: $0) })
    }
  }

  struct Remove: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "rm", abstract: "Remove a policy from all hosts.")

    @Argument(help: "Its name, or namespace/name.")
    var name: String

    @Flag(help: "Of two with that name remove the one that only reports, not the one in force.")
    var reportOnly: Bool = false

    @OptionGroup var connection: ConnectionOptions

    func run() throws {
      try connection.show(
        reportOnly ? API.removeReportOnlyPolicy : API.removePolicy, name,
        as: { "\($0.policy.fullName)\n" })
    }
  }

  struct Test: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Say whether a connection would be admitted, and by which rules; nothing is sent.")

    @Argument(help: "An address, a container's name, or a pod as namespace/name.")
    var from: String

    @Argument(help: "The same, or a service.")
    var to: String

    @Argument(help: "Like 80, 53/udp, 9/sctp or icmp.")
    var port: String

    @OptionGroup var connection: ConnectionOptions

    func run() throws {
      let question = PolicyQuestion(from: from, to: to, port: port)
      try Reading.check(question.numbers)
      let answers = try connection.daemon.call(API.testPolicies, question)
      try connection.show(answers, as: { TextReport.text(ofAnswers: $0) })
      guard answers.allSatisfy(\.verdict.admits) else { throw ExitCode(2) }
    }
  }
}

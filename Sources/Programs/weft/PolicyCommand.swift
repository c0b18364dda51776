// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import Policy

struct PolicyCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "policy", abstract: "Manage cluster-wide network policies.",
    discussion: """
      A policy is a Kubernetes NetworkPolicy in YAML or JSON. It selects containers by label, name \
      or subnet. A selected container is limited to the connections that some policy allows.

      EXAMPLES
        weft policy apply db.yaml
        weft policy suggest | weft policy apply --report-only -
        weft policy ls
        weft policy test web db 5432
        weft policy rm db

      EXIT CODES
        0     success; for test, the connection is allowed
        1     invalid file, or weftd rejected the request or failed
        2     for test, the connection is denied
      \(ExitCodeHelp.commonLines)
      """,
    subcommands: [Apply.self, ListAll.self, Remove.self, Test.self, SuggestPolicyCommand.self])

  struct Apply: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Create or replace policies, atomically.")

    @Argument(help: ArgumentHelp("Policy files; - is standard input.", valueName: "file"))
    var files: [String]

    @Flag(
      help: "Do not enforce; 'weft flows --verdict would-refuse' shows what would be denied.")
    var reportOnly: Bool = false

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      var policies: [NetworkPolicy] = []
      do throws(RequestValidationError) {
        for file in files {
          let bytes = try FileIO.input(file, limit: PolicyFileParser.lengthMax)
          let known = Set(policies.map(\.fullName))
          let more = try PolicyFileParser.read(bytes, name: file) {
            StandardError.write(TerminalSanitiser.line("weft: warning: \($0)"))
          }
          for one in more where known.contains(one.fullName) {
            throw RequestValidationError(
              "\(file): \(one.fullName) is in an earlier file", accepted: "each its own name")
          }
          policies += more
        }
      } catch {
        throw LaunchFailure("\(error)")
      }
      try connection.show(
        reportOnly ? API.applyReportOnlyPolicies : API.applyPolicies, policies,
        as: { TextReport.text(ofPolicies: $0) })
    }
  }

  struct ListAll: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "ls", abstract: "List all policies, including those from Kubernetes.",
      aliases: ["list"])

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      try connection.show(API.listPolicies, as: { TextReport.text(ofPolicies: $0) })
    }
  }

  struct Remove: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "rm", abstract: "Remove a policy from all hosts.", aliases: ["remove"])

    @Argument(help: "The policy, as name or namespace/name.")
    var name: String

    @Flag(help: "Remove the report-only policy of this name instead of the enforced one.")
    var reportOnly: Bool = false

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      try connection.show(
        reportOnly ? API.removeReportOnlyPolicy : API.removePolicy, name,
        as: { "\($0.policy.fullName)\n" })
    }
  }

  struct Test: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Show whether a connection would be allowed, and by which rules; sends no traffic.")

    @Argument(help: "The source: an address, a container name, or a pod as namespace/name.")
    var from: String

    @Argument(help: "The destination: an address, container, pod or service.")
    var to: String

    @Argument(help: "The destination port, like 80, 53/udp, 9/sctp or icmp.")
    var port: String

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      let question = PolicyTestRequest(from: from, to: to, port: port)
      try ArgumentParsers.check(question.numbers)
      let (answers, advice): ([PolicyTestResult], String?) = try connection.daemon.withClient {
        client throws(APIClientError) in
        try ClusterDiagnosis.verdicts(for: question, daemon: client)
      }
      if let advice { StandardError.write(TerminalSanitiser.line("weft: \(advice)")) }
      try connection.show(answers) {
        TextReport.text(ofAnswers: $0, names: .ofAddresses(connection.daemon.client))
      }
      guard answers.allSatisfy(\.verdict.admits) else { throw ExitCode(2) }
    }
  }
}

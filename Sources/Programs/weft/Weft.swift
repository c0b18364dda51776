// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser

// The command-line client. Most commands send one request to weftd and print the response.
//
// `Weft` lists the commands, which share `APIClientOptions`, `NamespaceOptions` and
// `DNSRecordArguments`. `ErrorReporter` maps API errors to messages and exit codes. `Docker/` has
// the proxy and OCI runtime wrapper, `Launch/` starts weftd, `Membership/` invites and removes
// hosts, `Netavark/` is the Podman plugin, `Observing/` has flows and captures, `Help/` has the
// overview and the suggestions, `EtcFiles/` changes and restores containers' files, `Files/` checks
// and reloads the configuration, and `BugReport/` writes the archive for maintainers.
//
// Start-up time matters, so `TidyTests` restricts this target's dependencies.

@main
struct Weft: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "weft",
    abstract: "Manage the Weft container overlay network.",
    discussion: """
      Commands talk to the local weftd over its unix socket, so most require root.

      EXAMPLES
        weft init               on the first host
        weft invite             prints a token
        weft join               on the next host; paste the token
        eval $(weft env)        then 'docker run' as usual
        weft status

      ENVIRONMENT
        WEFT_SOCKET    path of weftd's socket; --socket takes precedence

      FILES
        /run/weft/weft.sock    weftd's socket
        /run/netns/NAME        named network namespaces

      \(ExitCodeHelp.section())
      """,
    version: "weft \(Version.withBuildKind)",
    groupedSubcommands: [
      CommandGroup(
        name: "Getting started",
        subcommands: [
          InitCommand.self, InviteCommand.self, JoinCommand.self, EnvCommand.self,
          StatusCommand.self,
        ]),
      CommandGroup(
        name: "Containers",
        subcommands: [
          PsCommand.self, AttachCommand.self, DetachCommand.self, LabelCommand.self,
          NetworksCommand.self, ProxyCommand.self,
        ]),
      CommandGroup(
        name: "Services, policies and names",
        subcommands: [
          ServiceCommand.self, PolicyCommand.self, ExposeCommand.self, HideCommand.self,
          DNSLookupCommand.self, DNSAddCommand.self, DNSRemoveCommand.self, DNSBalanceCommand.self,
          DiscoveryCommand.self,
        ]),
      CommandGroup(
        name: "Troubleshooting",
        subcommands: [
          DoctorCommand.self, WhyCommand.self, FlowsCommand.self, UICommand.self, TopCommand.self,
          CaptureCommand.self, TraceCommand.self, BugReportCommand.self, VersionCommand.self,
        ]),
      CommandGroup(
        name: "Hosts",
        subcommands: [
          HostsCommand.self, LaunchCommand.self, StartCommand.self, StopCommand.self,
          ConnectCommand.self, ForgetCommand.self, LimitCommand.self, RemoveCommand.self,
          ResetCommand.self,
          RetireCommand.self, RootCommand.self, RequireKeysCommand.self,
        ]),
      CommandGroup(
        name: "Configuration files",
        subcommands: [CheckCommand.self, ReloadCommand.self, WaitCommand.self]),
      CommandGroup(
        name: "From Weave Net",
        subcommands: [
          RemovePeerCommand.self, PrimeCommand.self, DNSArgsCommand.self, ReportCommand.self,
        ]),
    ])

  static func main() {
    // Ignore --local, which told Weave Net's script not to run in a container.
    var words = CommandLine.arguments.dropFirst().drop { $0 == "--local" }
    // These commands only list, so the verb adds nothing.
    if ["hosts", "networks"].contains(words.first),
      ["ls", "list"].contains(words.dropFirst().first)
    {
      words.remove(at: words.startIndex + 1)
    }
    // Dispatch before the slow parser setup, because Docker runs these several times per start.
    switch words.first {
    case OCIRuntimeWrapper.command: OCIRuntimeWrapper.run(Array(words.dropFirst()))
    case OCIRuntimeWrapper.hookCommand: OCIRuntimeWrapper.runHook(Array(words.dropFirst()))
    case "config" where words.count == 1: return DockerProxyShellCommands.showOption()
    case "start" where StartCommand.accepts(words.dropFirst()): break
    // These commands have no side effects, so skip them if the output pipe is closed.
    case "ps", "status", "report": StandardOutput.exitIfPipeClosed()
    default:
      NetavarkPlugin.answer(Array(words))
      ObsoleteCommand.answer(words.first ?? "", isHelpWanted: words.dropFirst().first == "--help")
    }
    if [[], ["-h"], ["--help"], ["help"]].contains(words) { return print(CommandOverview.text) }
    var parsed: (any ParsableCommand.Type)?
    do {
      if let message: String = UnknownCommand.message(for: words) {
        StandardError.write(TerminalSanitiser.line(message))
        throw ExitCode.validationFailure
      }
      var command = try parseAsRoot(Array(words))
      parsed = type(of: command)
      try ContainerHints.run(&command)
    } catch {
      // Sanitise the message, because ArgumentParser echoes arguments verbatim.
      let message: String = UsageError.message(for: error, in: parsed, words: words)
      let code: ExitCode = exitCode(for: error)
      if code.isSuccess, let help: String = ShortHelp.text(replacing: message, words: words) {
        return print(help)
      }
      if code.isSuccess || message.isEmpty { exit(withError: error) }
      StandardError.write(message)
      exit(withError: code)
    }
  }
}

struct VersionCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "version",
    abstract: "Print the version of this program.",
    discussion: "The daemon's own version is in 'weft status'.")

  @Flag(help: "Print JSON instead of text.")
  var json = false

  func run() throws {
    print(json ? try JSONCoding.pretty(["version": Version.text]) : "weft \(Version.withBuildKind)")
  }
}

/// When invoked through a symlink named `weave`, `status` and `ps` use Weave Net's output formats.
enum WeaveCompatibility {
  /// Whether the binary was invoked as `weave`.
  static var isUsed: Bool { CommandLine.arguments.first?.split(separator: "/").last == "weave" }
}

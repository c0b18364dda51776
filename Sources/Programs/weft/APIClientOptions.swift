// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import DNSAPI
import FoundationEssentials
import Glibc
import HostAPI

/// The `--socket` option, with helpers for calling weftd.
struct DaemonSocketOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "weftd's socket (default: WEFT_SOCKET, or \(APIClient.defaultSocketPath)).",
      valueName: "path"))
  var socket: String?

  /// Runs API calls. On failure, prints the error and throws an exit code.
  func withClient<Answer>(
    _ question: (APIClient) throws(APIClientError) -> Answer
  ) throws -> Answer {
    do {
      return try question(client)
    } catch {
      throw ErrorReporter.exit(error)
    }
  }

  /// Sends one request; an error has been printed when this throws.
  func call<Input, Output>(_ request: APIRequest<Input, Output>, _ input: Input) throws -> Output {
    do { return try client.call(request, input) } catch { throw ErrorReporter.exit(error) }
  }

  func call<Output>(_ request: APIRequest<Void, Output>) throws -> Output { try call(request, ()) }

  /// The path from `--socket` or WEFT_SOCKET, if any.
  var chosenPath: String? { socket ?? LaunchOptions.variable("WEFT_SOCKET") }

  var client: APIClient { APIClient(socketPath: chosenPath ?? APIClient.defaultSocketPath) }
}

/// The `--socket` and `--json` options.
struct APIClientOptions: ParsableArguments {
  @OptionGroup var daemon: DaemonSocketOptions

  @Flag(help: "Print the API's JSON instead of text.")
  var json = false

  /// Prints a response as JSON, or as rendered by `text`.
  func show<Answer: Encodable>(_ answer: Answer, as text: (Answer) -> String) throws {
    print(json ? try JSONCoding.pretty(answer) + "\n" : text(answer), terminator: "")
  }

  /// Sends one request and prints its response.
  func show<Input, Output: Encodable>(
    _ request: APIRequest<Input, Output>, _ input: Input, as text: (Output) -> String
  ) throws {
    try show(daemon.call(request, input), as: text)
  }

  func show<Output: Encodable>(
    _ request: APIRequest<Void, Output>, as text: (Output) -> String
  ) throws {
    try show(request, (), as: text)
  }
}

/// Prints API errors and maps them to `sysexits.h` codes.
enum ErrorReporter {
  /// Prints the error and returns an exit code for the caller to throw.
  static func exit(_ error: APIClientError) -> ExitCode {
    var message: String = "\(error)"
    if case .notRunning(let path) = error {
      message = APIClientError.notRunningMessage(
        path, advice: "run \(InstalledHost.current.startCommand)")
    } else if case .permissionDenied(let path) = error, geteuid() == 0 {
      message =
        "no permission to open \(path), even as root"
        + (HostRestrictions.selinux.map { ": \($0.sentence)" } ?? "")
    }
    StandardError.write(TerminalSanitiser.line("weft: \(message)"))
    return code(error)
  }

  /// Reports that containers cannot reach weftd's DNS server.
  static func exit(withoutServer names: DNSStatusReport) -> ExitCode {
    let reason = names.problems.first.map { " (\($0))" } ?? ""
    StandardError.write(
      "weft: weftd does not serve DNS on any address that containers can reach\(reason); run 'weft "
        + "expose'")
    return .failure
  }

  private static func code(_ error: APIClientError) -> ExitCode {
    switch error {
    case .notRunning, .timedOut: ExitCode(69)  // EX_UNAVAILABLE
    case .permissionDenied: ExitCode(77)  // EX_NOPERM
    case .unusablePath: .validationFailure  // EX_USAGE, 64
    case .refused, .broken: .failure
    }
  }
}

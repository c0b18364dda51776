// SPDX-License-Identifier: Apache-2.0

import APIClient
import ContainerRuntimeAPI
import DNSAPI
import FoundationEssentials
import Glibc
import HostAPI
import Inet

/// Attaches a container with `WEAVE_CIDR` before its first process runs.
///
/// Docker cannot configure OCI hooks, so it runs `weft runtime SOCKET RUNTIME …` instead of runc.
/// The wrapper adds a `createRuntime` hook (OCI runtime specification 1.0.2) to the bundle and
/// execs the real runtime. Other containers do not depend on weftd.
enum OCIRuntimeWrapper {
  /// The subcommand that runs the runtime wrapper.
  static let command: String = "runtime"
  /// The subcommand that runs the hook: `weft oci-hook [SOCKET]`.
  static let hookCommand: String = "oci-hook"

  /// The file in the bundle where the hook saves the container's addresses.
  private static let addressesFile: String = "weft-addresses"
  /// How long the hook waits for weftd to start.
  private static let timeout: Duration = .seconds(15)

  /// This program's own path.
  static var program: String {
    (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? "weft"
  }

  /// Adds the hook if needed, then execs the runtime named by the second argument.
  static func run(_ arguments: [String]) -> Never {
    guard arguments.count >= 2 else {
      fail("this command is run by Docker; see 'weft env --help'", code: 64)
    }
    let flag = arguments.firstIndex { $0 == "--bundle" || $0 == "-b" }
    if let flag, flag + 1 < arguments.count {
      do { try addHook(to: arguments[flag + 1] + "/config.json", socket: arguments[0]) } catch {
        fail("the container's bundle cannot be changed: \(error)")
      }
    }
    if arguments.dropLast().last == "start", let container = arguments.last,
      let log = arguments.drop(while: { $0 != "--log" }).dropFirst().first
    {
      rewriteHosts(of: container, bundle: URL(filePath: log).deletingLastPathComponent().path)
    }
    let reason = ProcessImage.replace(by: Array(arguments.dropFirst()))
    fail("\(arguments[1]) cannot be started: \(reason); install it, or run 'weft env --uninstall'")
  }

  private static func addHook(to path: String, socket: String) throws {
    // Most containers lack WEAVE_CIDR, and parsing the JSON takes milliseconds.
    let bytes = FileManager.default.contents(atPath: path) ?? Data()
    guard bytes.firstRange(of: Data("\"WEAVE_CIDR=".utf8)) != nil else { return }
    var bundle = try JSONValue(file: path)
    let hook = JSONValue.object([
      "path": .text(program), "args": .list([.text("weft"), .text(hookCommand), .text(socket)]),
    ])
    bundle["hooks"]["createRuntime"] = .list(bundle["hooks"]["createRuntime"].elements + [hook])
    try JSONCoding.compact(bundle).write(to: URL(filePath: path))
  }

  /// Maps an attached container's hostname to its overlay addresses. Not done in the hook, because
  /// Docker 28 regenerates the file before the start.
  private static func rewriteHosts(of container: String, bundle path: String) {
    let addresses: [IPv4Address] = FileIO.text("\(path)/\(addressesFile)").split(separator: " ")
      .compactMap { IPv4Address(String($0)) }
    guard !addresses.isEmpty, let bundle = try? JSONValue(file: path + "/config.json") else {
      return
    }
    let mount: JSONValue? = bundle["mounts"].elements.last {
      $0["destination"] == .text("/etc/hosts")
    }
    let file = DockerHostsFile(
      path: mount?["source"].string ?? "", hostname: bundle["hostname"].string,
      domain: bundle["linux"]["sysctl"]["kernel.domainname"].string ?? bundle["domainname"].string)
    guard !file.hostname.isEmpty else { return }
    // weftd retries after the start and logs any failure.
    try? DockerHostsFile.edit(file.path, of: container) { file.text($0, addresses) }
  }

  /// The OCI container state that a hook receives on standard input.
  private struct State: Decodable {
    let id: String
    let pid: Int32
    let bundle: String
  }

  /// Attaches the container. A failure aborts the start, and Docker shows the message.
  static func runHook(_ arguments: [String]) -> Never {
    let input = sequence(state: ()) { _ in UInt8(exactly: getchar()) }.prefix(1 << 20)
    guard isatty(STDIN_FILENO) == 0,
      let state = try? JSONCoding.decode(State.self, from: Data(input))
    else {
      fail(
        "this hook is run by a container runtime, with the container's state on standard input",
        code: 64)
    }
    do {
      let bundle = try JSONValue(file: state.bundle + "/config.json")
      let hasOwnNetwork = bundle["linux"]["namespaces"].elements.contains {
        $0["type"] == .text("network") && $0["path"].string ?? "" == ""
      }
      let environment = bundle["process"]["env"].elements.compactMap(\.string)
      if hasOwnNetwork, let addresses = try DockerAttachRequest.addresses(in: environment) {
        let report: AttachmentReport = try attach(
          DockerAttachRequest(
            container: state.id, addresses: addresses, names: names(of: state.id, in: bundle),
            pid: state.pid),
          APIClient(socketPath: arguments.first ?? APIClient.defaultSocketPath))
        let text: String = report.addresses.map { "\($0.address)" }.joined(separator: " ")
        try Data(text.utf8).write(to: URL(filePath: "\(state.bundle)/\(addressesFile)"))
      }
    } catch { fail("\(error)") }
    exit(0)
  }

  /// Reads a container's names from Docker's state file, as the API blocks during the start.
  private static func names(of container: String, in bundle: JSONValue) -> [String] {
    let directories: [String] = bundle["mounts"].elements.compactMap { $0["source"].string }
      .map { URL(filePath: $0).deletingLastPathComponent().path }
    guard let directory = directories.first(where: { $0.hasSuffix("/containers/\(container)") }),
      let state = try? JSONValue(file: directory + "/config.v2.json")
    else { return [] }
    let settings: JSONValue = state["Config"]
    let hostname: String = DockerHostsFile(
      path: "", hostname: settings["Hostname"].string, domain: settings["Domainname"].string
    ).hostname
    let labelled: [Substring] =
      settings["Labels"]["weft.names"].string?.split { $0 == "," || $0.isWhitespace } ?? []
    let name: Substring = (state["Name"].string ?? "").trimmingPrefix("/")
    // A name that weftd rejects must not abort the start.
    return ([name, hostname[...]] + labelled).prefix(DNSRecordRequest.countMax).map(String.init)
      .filter {
        (try? DockerAttachRequest(container: container, names: [$0]).check()) != nil
      }
  }

  private static func attach(
    _ request: DockerAttachRequest, _ client: APIClient
  ) throws -> AttachmentReport {
    let end = ContinuousClock.now + timeout
    while !client.isServed(), ContinuousClock.now < end { usleep(100_000) }
    return try client.call(API.attachDocker, request)
  }

  private static func fail(_ sentence: String, code: Int32 = 1) -> Never {
    StandardError.write("weft: \(sentence)")
    exit(code)
  }
}

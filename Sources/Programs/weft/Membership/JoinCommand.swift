// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import FoundationEssentials
import Inet
import Reports

struct JoinCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "join",
    abstract: "Join a cluster with a token from 'weft invite', and start Weft.",
    usage: "weft join [<options>] [<peer> ...]",
    discussion: """
      Reads the token from --token-file, WEFT_TOKEN or standard input, or asks for it. Never pass \
      a token as an argument, which all users can see. The token supplies the members' addresses \
      and the cluster's settings. If the cluster refuses the token, the configuration is restored.

      A host that is running with a password joins without interrupting its traffic.

      EXAMPLES
        weft join
        weft join --token-file token
        weft join 203.0.113.7 < token

      ENVIRONMENT
        WEFT_TOKEN    the token

      EXIT CODES
        0     success, or this host is already a member
        1     the token is invalid or was refused
        64    usage error
        69    weftd did not start, or no member answered yet (weftd keeps trying)
        77    permission denied: run as root
        78    invalid settings; nothing was changed
      """)

  @Argument(help: ArgumentHelp("Members to dial besides those in the token.", valueName: "peer"))
  var words: [String] = []

  @Option(
    help: ArgumentHelp("Read the token from this file.", valueName: "path"), completion: .file())
  var tokenFile: String?

  @Option(help: ArgumentHelp("How long to wait for a member.", valueName: "seconds"))
  var timeout: UInt16 = 15

  @Flag(help: "Replace this host's key. Its addresses and policies stay; see 'weft reset'.")
  var force: Bool = false

  @Flag(help: "Do not start Weft when the host boots.")
  var noRestart: Bool = false

  @OptionGroup(title: "Settings") var options: LaunchOptions

  func validate() throws {
    guard !(words + [tokenFile ?? ""]).contains(where: { $0.hasPrefix("weft-token-1-") }) else {
      throw ValidationError(
        "other users can see arguments: run 'weft join' and paste the token when asked, or put the "
          + "token in a file for --token-file")
    }
    guard words.allSatisfy({ PeerTarget($0) != nil }) else {
      throw ValidationError(
        "give a file with --token-file, and each peer as \(PeerTarget.accepted)")
    }
  }

  func run() throws {
    ChildProgram.hideOwnArgument(of: "--password")
    try KeyTask.command(join)
  }

  private func join() throws {
    let token: KeyTask.Result = try readToken()
    var options: LaunchOptions = options
    if force, try resetDuplicate(), options.name == nil {
      let bits: UInt64 = 0x02 << 40 | UInt64.random(in: 0..<1 << 40)
      options.name = "\(PeerName(bits: bits))"
    }
    let host = try HostSetup()
    if host.hasCertificate, !force, try isMember(host, of: token.cluster) {
      return print("This host is already a member of cluster \(token.cluster).")
    }
    let peers: [PeerTarget] = words.compactMap { PeerTarget($0) }
    let contacts: [PeerTarget] = peers + token.invitation.addresses.compactMap { PeerTarget($0) }
    let file: GeneratedConfigFile = try host.configuration(
      options, peers: peers,
      defaults: token.settings.merging(host.underlay(options, towards: contacts)) { $1 })
    try checkRange(of: host, file: file, against: token)
    var isAdmitted: Bool = false
    try host.enrol(token: token.token, with: file) { isAdmitted = try awaitAdmission(of: host) }
    try host.finish(with: file, startsAtBoot: !noRestart)
    guard isAdmitted else {
      let hasExpired: Bool = token.invitation.expiry ?? .max < Int(Date().timeIntervalSince1970)
      throw LaunchFailure(
        "no member has answered yet, and weftd keeps trying: open the members' TCP and UDP ports, "
          + "or name a reachable member with 'weft join ADDRESS'"
          + (hasExpired ? "; by this host's clock, the token has expired" : ""), code: .unavailable)
    }
    print("Joined cluster \(token.cluster).")
  }

  /// Discards the state of a cloned machine, whose addresses belong to the original. Returns false
  /// on any other host.
  private func resetDuplicate() throws -> Bool {
    let client = ControlClient(
      socketPath: (InstalledHost.current.file ?? GeneratedConfigFile([])).socketPath)
    guard let mesh = (try? client.call(API.status))?.mesh, mesh.membership?.duplicate == true,
      mesh.peers == 1
    else { return false }
    guard try client.call(API.listAttachments).isEmpty else {
      throw LaunchFailure(
        "this host is a copy of a member, and its containers have that member's addresses: stop "
          + "the containers that 'weft ps' lists, and run the command again")
    }
    _ = try client.call(API.leave, true)
    print("This host is a copy of a member, so it gives up that member's name, key and addresses.")
    return true
  }

  private func readToken() throws -> KeyTask.Result {
    if tokenFile == nil, let text = LaunchOptions.variable("WEFT_TOKEN") {
      return try KeyTask(.readToken, secret: Array(text.utf8)).run()
    }
    guard tokenFile == nil, Prompt.isPossible else {
      return try KeyTask(.readToken, secret: KeyTask.readSecret(tokenFile ?? "-")).run()
    }
    return try Prompt.withoutEcho {
      StandardError.write("Paste the token from 'weft invite' and press Enter (it is not shown):")
      var task = KeyTask(.readToken)
      // A wrapped token arrives in several lines. An empty line ends an incomplete token.
      while let line = readLine(), !line.isEmpty || task.secret.isEmpty {
        task.secret += line.utf8
        let result: KeyTask.Result = try task.attempt()
        if result.error == nil { return result }
        if !Prompt.hasInput {
          StandardError.write("The token is not complete yet: paste the rest, or press Enter.")
        }
      }
      return try task.run()
    }
  }

  /// Returns false if the host's certificate is worthless, and throws if it may be needed.
  private func isMember(_ host: HostSetup, of cluster: String) throws -> Bool {
    guard let current = host.status?.mesh?.membership else {
      throw LaunchFailure(
        "this host already has a certificate: start Weft with 'weft launch', or add --force to "
          + "join with a new key")
    }
    guard current.cluster == cluster || current.state == .joining else {
      throw LaunchFailure(
        "the token is for another cluster (\(cluster)), and this host has the state of "
          + "\(current.cluster): to change clusters, run 'weft reset' first")
    }
    guard current.duplicate != true else {
      throw LaunchFailure(
        "this host is a copy of a running member: add --force to join as a new one")
    }
    return current.state == .member && current.refusal == nil
  }

  private func checkRange(
    of host: HostSetup, file: GeneratedConfigFile, against token: KeyTask.Result
  ) throws {
    let own: String? =
      host.status?.allocation.map { "\($0.range)" } ?? file.texts(of: "ipam.range").first
    let wanted: String =
      token.settings["ipam.range"]?.filter { !"\"'".contains($0) } ?? "10.32.0.0/12"
    guard let own, !own.isEmpty, own != wanted else { return }
    throw LaunchFailure(
      "the cluster's address range is \(wanted), but this host has \(own): omit --ipalloc-range, "
        + "or run 'weft reset' and 'weft stop' first")
  }

  /// Returns false on timeout, and throws if the cluster refuses the token.
  private func awaitAdmission(of host: HostSetup) throws -> Bool {
    var refusal: String?
    func isAdmitted() -> Bool {
      let report: MembershipReport? = host.membership
      refusal = report?.refusal
      return report?.state == .member
    }
    _ = DaemonLauncher.wait(seconds: Int(timeout)) { isAdmitted() || refusal != nil }
    // One member's clock may be wrong, so give the other members time to answer.
    if DaemonLauncher.wait(seconds: refusal == nil ? 0 : 1, until: isAdmitted) { return true }
    guard let refusal else { return false }
    let hasRemedy: Bool = refusal.contains("--name")
    throw LaunchFailure(
      "cannot join: \(refusal)." + (hasRemedy ? "" : " Get a new token with 'weft invite'."))
  }
}

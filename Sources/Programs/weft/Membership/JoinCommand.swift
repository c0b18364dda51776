// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import FoundationEssentials
import HostAPI
import IPAMAPI
import Inet
import MeshAPI
import Posix
import Queries
import StatusAPI

struct JoinCommand: CommandWithShortHelp {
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
        1     the token is invalid or was refused, or the members use another range
        64    usage error
        69    weftd did not start, or no member answered yet (weftd keeps trying)
        77    permission denied: run as root
        78    invalid settings; nothing was changed
      """)

  static let shortHelp = ShortHelp(
    paragraphCount: 1,
    options: [
      "--trusted-subnets", "--interface", "--nickname", "--advertise", "--token-file", "--force",
      "--copy",
    ])

  @Argument(help: ArgumentHelp("Members to dial besides those in the token.", valueName: "peer"))
  var words: [String] = []

  @Option(
    help: ArgumentHelp("Read the token from this file.", valueName: "path"), completion: .file())
  var tokenFile: String?

  @Option(help: ArgumentHelp("How long to wait for a member.", valueName: "seconds"))
  var timeout: UInt16 = 15

  @Flag(help: "Replace this host's key. Its addresses and policies stay; see 'weft reset'.")
  var force: Bool = false

  @Flag(help: "This machine is a clone of a member: discard the copied name, key and addresses.")
  var copy: Bool = false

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
    KeyTask.forbidDumps()
    let token: KeyTask.Result = try readToken()
    var options: LaunchOptions = options
    adoptIPv6Prefix(of: token, in: &options)
    let isCopy: Bool = try resetCopy()
    let host = try HostSetup()
    if !isCopy { try host.checkRole(of: token) }
    // A member that has missed the removal of a former relay would refuse that relay's name.
    let isNewRelay: Bool = token.isLimited == true && !host.isInUse && host.status == nil
    if isCopy || isNewRelay, options.name == nil {
      let bits: UInt64 = 0x02 << 40 | UInt64.random(in: 0..<1 << 40)
      options.name = "\(PeerName(bits: bits))"
    }
    if host.hasCertificate, !force, !isCopy, try isMember(host, of: token.cluster) {
      print("This host is already a member of cluster \(token.cluster).")
      if token.isEphemeral == true {
        print("It keeps its first invitation; to change that, run 'weft retire' and add --force.")
      }
      return warnOfIgnoredFlags(options, on: host)
    }
    let peers: [PeerTarget] = words.compactMap { PeerTarget($0) }
    let contacts: [PeerTarget] = peers + token.invitation.addresses.compactMap { PeerTarget($0) }
    let file: GeneratedConfigFile = try host.configuration(
      options, peers: peers,
      defaults: token.settings.merging(host.underlay(options, towards: contacts)) { $1 })
    try checkRange(of: host, file: file, against: token)
    var isAdmitted: Bool = false
    let hadCertificate: Bool = host.hasCertificate
    try host.enrol(token: token.token, with: file) {
      isAdmitted = try awaitAdmission(of: host, hadCertificate: hadCertificate, isCopy: isCopy)
    }
    try host.finish(startsAtBoot: !noRestart)
    guard isAdmitted else {
      throw LaunchFailure(
        "no member has answered yet, and weftd keeps trying: open the members' TCP and UDP ports, "
          + "or name a reachable member with 'weft join ADDRESS'"
          + (Self.hasExpired(token) ? "; by this host's clock, the token has expired" : ""),
        code: .unavailable)
    }
    try checkRangeOfMembers(host.service.client)
    let isOrdinary: Bool = token.isLimited != true && token.isEphemeral != true
    print("Joined cluster \(token.cluster)\(isOrdinary ? "" : " as \(token.role)").")
    guard host.status?.mesh?.membership?.state == .removed,
      (try? host.service.client.call(API.listAttachments))?.isEmpty == false
    else { return }
    print("The removal has freed the addresses of this host's containers: restart the containers.")
  }

  /// Makes a bare `--ipv6` mean the cluster's prefix.
  private func adoptIPv6Prefix(of token: KeyTask.Result, in options: inout LaunchOptions) {
    guard options.ipv6Prefix ?? (options.hasIPv6 ? "auto" : nil) == "auto",
      let prefix: String = token.settings["ipam.ipv6_prefix"]
    else { return }
    options.ipv6Prefix = prefix.filter { !"\"'".contains($0) }
  }

  private func warnOfIgnoredFlags(_ options: LaunchOptions, on host: HostSetup) {
    guard let file: GeneratedConfigFile = host.file else { return }
    var entries: [GeneratedConfigFile.Entry?] = (try? options.settings()) ?? []
    if options.namesDocker { entries += (try? options.docker()) ?? [] }
    if options.keepSource != (file.texts(of: "firewall.keep_source") == ["true"]) {
      entries.append(.plain("firewall", "keep_source", options.keepSource))
    }
    if !words.compactMap({ PeerTarget($0) }).allSatisfy(file.peers.contains) {
      entries.append(.list("mesh", "peers", words))
    }
    let wanted = entries.compactMap(\.self).reduce(GeneratedConfigFile(text: "")) { $0.setting($1) }
    file.warn(ofIgnored: wanted.values, because: "this host has already joined")
  }

  /// Sets aside the store of a cloned machine, whose addresses belong to the original. Returns
  /// false on any other host.
  private func resetCopy() throws -> Bool {
    let file: GeneratedConfigFile = InstalledHost.current.file ?? GeneratedConfigFile([])
    let service = DaemonLauncher(socketPath: file.socketPath)
    let membership: MembershipReport? = (try? service.client.call(API.status))?.mesh?.membership
    guard copy || force && membership?.duplicate == true else { return false }
    guard (try? service.client.call(API.listAttachments))?.isEmpty != false else {
      throw LaunchFailure(
        "the containers of this host have the original's addresses: stop the containers that "
          + "'weft ps' lists, and run the command again")
    }
    _ = try service.stop()
    let store: String =
      file.texts(of: "store.path").first ?? "\(DaemonLauncher.logDirectory)/weft.db"
    let backups: [String] = try ["", "-wal", "-shm"].compactMap { try FileIO.setAside(store + $0) }
    print("As a copy of a member, this host gives up that member's name, key and addresses.")
    if let backup = backups.first { print("The copied store is now \(backup).") }
    return true
  }

  private static func hasExpired(_ token: KeyTask.Result) -> Bool {
    token.invitation.expiry ?? .max < Int(Date().timeIntervalSince1970)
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
        let result: KeyTask.Result = try DaemonTasks.keys.run(task)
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
        "this host already has a certificate: start Weft with 'weft start', add --force to join "
          + "again after a removal, or add --copy on the clone of a member")
    }
    guard current.cluster == cluster || current.state == .joining else {
      throw LaunchFailure(
        "the token is for another cluster (\(cluster)), and this host has the state of "
          + "\(current.cluster): to change clusters, run 'weft reset' first")
    }
    guard current.duplicate != true else {
      throw LaunchFailure(
        "a running member has this host's name and key: if this host is the copy, add --copy to "
          + "join as a new member")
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
      "the token's address range is \(wanted), but this host has \(own): if the cluster has "
        + "changed its range, get a new token with 'weft invite'; otherwise omit --ipalloc-range, "
        + "or run 'weft reset' and 'weft stop' first")
  }

  /// Throws if the cluster has changed its range since the token was made. Members that do not
  /// answer are ignored, as is every member on a limited host, which may not ask.
  private func checkRangeOfMembers(_ daemon: APIClient) throws {
    let connections: [ConnectionReport] = (try? daemon.call(API.listConnections)) ?? []
    let peers: [String] = connections.filter { [.established, .pending].contains($0.state) }
      .compactMap(\.peer).prefix(3).map { "\($0.name)" }
    guard !peers.isEmpty, let own: AllocationReport = try? daemon.call(API.allocation),
      let answers = try? daemon.ask(API.allocation, (), hosts: peers).hosts
    else { return }
    // A member without a ring may have joined with an old token too.
    let ready: [HostAnswer<AllocationReport>] = answers.filter { $0.response?.phase == .ready }
    guard let member = ready.first, let theirs: AllocationReport = member.response,
      !ready.contains(where: { $0.response?.range == own.range })
    else { return }
    let additions: String = GeneratedConfigFile.additionsPath
    let path: String = Files.exists(additions) ? additions : GeneratedConfigFile.path
    throw LaunchFailure(
      "this host has joined, but gets no addresses: it has the range \(own.range), and "
        + "\(member.title) has \(theirs.range). In \(path), set ipam.range = "
        + "\"\(theirs.range)\" and ipam.default_subnet = \"\(theirs.defaultSubnet)\" in place "
        + "of the old values, and then run 'weft stop' and 'weft start'")
  }

  /// Returns false on timeout, and throws if the cluster refuses the token.
  private func awaitAdmission(of host: HostSetup, hadCertificate: Bool, isCopy: Bool) throws -> Bool
  {
    var refusal: String?
    var code: RefusalCode?
    func isAdmitted() -> Bool {
      let report: MembershipReport? = host.membership
      refusal = report?.refusal
      code = report?.refusalCode
      return report?.state == .member
    }
    _ = DaemonLauncher.wait(seconds: Int(timeout)) { isAdmitted() || refusal != nil }
    // One member's clock may be wrong, so give the other members time to answer.
    if DaemonLauncher.wait(seconds: refusal == nil ? 0 : 1, until: isAdmitted) { return true }
    guard let refusal else { return false }
    let isNameTaken: Bool = (code ?? ReleasedMessages.code(ofJoinRefusal: refusal)) == .nameTaken
    // Another --name would make a clone take over the original's addresses.
    guard !isNameTaken || !hadCertificate else {
      throw LaunchFailure(
        "cannot join: this host's name still belongs to a member. If this machine is a clone of "
          + "that member, add --copy; to replace this host's own key, 'weft remove' it first"
      )
    }
    throw LaunchFailure(
      "cannot join: \(refusal)." + (isNameTaken ? "" : " Get a new token with 'weft invite'")
        + (isNameTaken ? "" : isCopy ? ", and use --copy again." : "."))
  }
}

// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import FoundationEssentials
import HostAPI
import Inet
import MeshAPI
import StatusAPI

struct InviteCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "invite",
    abstract: "Print a token with which another host can join; list or withdraw invitations.",
    discussion: """
      Without a subcommand, creates an invitation for one host that expires in 24 hours. See \
      'weft invite create --help' for its options.

      EXAMPLES
        weft invite
        weft invite --install
        weft invite --reusable --expires 7d --note workers > token
        weft invite --reusable --ephemeral 10m --expires 90d > token
        weft invite --limited vps --network web
        weft invite --address 203.0.113.7
        weft invite list
        weft invite withdraw 3f9c

      \(exitCodes)
      """,
    subcommands: [Create.self, List.self, Withdraw.self], defaultSubcommand: Create.self)

  static let exitCodes: String = ExitCodeHelp.section(
    failure: "the request was rejected, or the root key is missing or wrong")

  struct Create: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Create an invitation and print its token.",
      discussion: """
        The token is a secret. It contains the cluster's settings and up to three addresses of \
        members, any of which can admit the new host. Standard output has only the token, or with \
        --install only the line. Paste that line or pipe it into a shell: as an argument of ssh or \
        'sh -c', other users could see the token.

        EXAMPLES
          weft invite | ssh host-b weft join
          weft invite --install | ssh host-b sudo sh
          weft invite --offline --root-key root.key --address host-a.example.com

        \(exitCodes)
        """)

    @Option(help: ArgumentHelp("The lifetime, like 90s, 15m, 24h, 7d or never.", valueName: "time"))
    var expires: String = "24h"

    @Flag(help: "Admit any number of hosts.")
    var reusable: Bool = false

    @Option(
      help: ArgumentHelp(
        "Retire each host once it has been unreachable for this long, from 10s to 30d.",
        valueName: "time"))
    var ephemeral: String?

    @Option(help: ArgumentHelp("A reminder for 'weft invite list'.", valueName: "text"))
    var note: String = ""

    @Option(
      help: ArgumentHelp(
        "This host's public address or, with --offline, a member's; up to three times.",
        valueName: "host[:port]"))
    var address: [String] = []

    @Flag(help: "Use only the root key, on a machine that is not a member.")
    var offline: Bool = false

    @Flag(help: "Let hosts start a cluster that has no member yet. Implies --offline --reusable.")
    var bootstrap: Bool = false

    @Option(
      help: ArgumentHelp(
        "Invite a limited host of this name; see 'weft limit --help'.", valueName: "name"))
    var limited: String?

    @OptionGroup var grant: GrantOptions
    @OptionGroup var installLine: InstallLineOptions

    @OptionGroup var root: RootKeyOptions

    private static func seconds(_ text: String) -> Int? {
      let units: [Character?: Int] = ["s": 1, "m": 60, "h": 3600, "d": 86_400]
      guard let unit = units[text.last], let count = UInt32(text.dropLast()), count > 0 else {
        return nil
      }
      return Int(count) * unit
    }

    /// In seconds; nil for `never`.
    private func lifetime() throws -> Int? {
      if expires == "never" { return nil }
      guard let seconds: Int = Self.seconds(expires) else {
        throw ValidationError(
          "--expires is '\(expires)': give a time like 15m, 24h or 7d, or never")
      }
      return seconds
    }

    /// In seconds; nil for hosts that are not ephemeral.
    private func term() throws -> Int? {
      guard let ephemeral else { return nil }
      guard let seconds: Int = Self.seconds(ephemeral), (10...30 * 86_400).contains(seconds) else {
        throw ValidationError(
          "--ephemeral is '\(ephemeral)': give a time from 10s to 30d, like 10m")
      }
      guard !bootstrap, limited == nil else {
        throw ValidationError(
          "an ephemeral host is a full member beside permanent ones: omit --bootstrap and --limited"
        )
      }
      guard reusable else {
        throw ValidationError(
          "a retired host leaves no record of having used its token: add --reusable")
      }
      return seconds
    }

    /// The DNS names of a reusable token, which may pass to other members.
    private var movableNames: [String] {
      guard reusable else { return [] }
      return address.filter { PeerTarget($0).flatMap { UnderlayAddress($0.host) } == nil }
    }

    func validate() throws {
      _ = (try lifetime(), try term())
      if let limited {
        _ = try grant.request(for: limited)
        guard !reusable, !offline, !bootstrap else {
          throw ValidationError(
            "a running member invites one limited host at a time: "
              + "omit --reusable, --offline and --bootstrap"
          )
        }
      } else if !grant.network.isEmpty || grant.addresses != nil {
        throw ValidationError("a full member has all networks: add --limited NAME")
      }
      guard address.count <= 3, address.allSatisfy({ PeerTarget($0) != nil }) else {
        throw ValidationError("give --address at most three times, as \(PeerTarget.accepted)")
      }
      guard note.utf8.count <= 64 else {
        throw ValidationError("give a --note of at most 64 bytes")
      }
    }

    func run() throws {
      KeyTask.forbidDumps()
      let scriptURL: String? = try installLine.scriptURL()
      let isOffline: Bool = offline || bootstrap
      var task: KeyTask = try root.task(.invite, isOffline: isOffline)
      if ephemeral != nil, !isOffline { try checkVersions() }
      let contacts: [(id: String, address: String)] =
        isOffline ? address.map { ("", $0) } : Array(try members().prefix(3))
      (task.ids, task.invitation.addresses) = (contacts.map(\.id), contacts.map(\.address))
      task.invitation.expiry = try lifetime().map { Int(Date().timeIntervalSince1970) + $0 }
      (task.invitation.isReusable, task.invitation.isFounding) = (reusable || bootstrap, bootstrap)
      (task.invitation.note, task.invitation.term) = (note, try term())
      let limit: LimitRequest? = try limited.map(grant.request)
      task.invitation.limited = limit?.host
      let result: KeyTask.Result = try task.run()
      // Versions before 0.6.0 would invite a full member.
      guard limit == nil || result.isLimited == true else {
        throw LaunchFailure("the installed weftd does not know limited hosts: upgrade it")
      }
      guard ephemeral == nil || result.isEphemeral == true else {
        throw LaunchFailure("the installed weftd does not know ephemeral hosts: upgrade it")
      }
      if var limit {
        limit.invitation = result.records
        StandardError.write(try grant.apply(limit, through: root.daemon))
      } else if !isOffline {
        try root.publish(result)
      }
      // A daemon before 0.7.0 rejects this record, which only 'weft invite list' needs.
      if let pins: Data = result.pins {
        try? root.daemon.client.call(API.publishRecords, PublishRecordsRequest(records: pins))
      }
      var advice: String =
        isOffline || !address.isEmpty
        ? InvitationAdvice.text(naming: task.invitation.addresses)
        : InvitationAdvice.text(detected: task.invitation.addresses, dialled: awaitedTargets())
      if let ephemeral { advice += "\n" + InvitationAdvice.text(term: ephemeral) }
      if bootstrap, !address.isEmpty {
        advice += "\n" + InvitationAdvice.text(bootstrapAddressCount: address.count)
      } else if !isOffline, !movableNames.isEmpty {
        advice += "\n" + InvitationAdvice.text(trustingAnyMemberAt: movableNames)
      }
      let instruction: String =
        scriptURL == nil
        ? "Run 'weft join' there and paste this secret token:"
        : "Run 'sh' as root there, which keeps no history, and paste this line with a secret token:"
      StandardError.write(
        "Invitation \(result.invitationID) admits "
          + (task.invitation.isReusable ? "any number of hosts" : "one host")
          + (expires == "never" ? " and never expires.\n" : " within \(expires).\n")
          + "\(advice)\n\(instruction)")
      print(
        scriptURL.map { InstallLineOptions.line(scriptURL: $0, token: result.token) }
          ?? result.token)
    }

    /// Throws if a host would refuse ephemeral hosts, and warns of those that might.
    private func checkVersions() throws {
      let hosts: [HostReport] = try root.daemon.call(API.listHosts)
      let keyless: [HostReport] = hosts.filter { $0.state == .withoutKey }
      guard keyless.isEmpty else {
        throw LaunchFailure(
          "ephemeral hosts need a cluster with keys: run 'weft join' on \(keyless.nicknames)")
      }
      let doubtful: [HostReport] = hosts.filter {
        $0.isAdmitted && $0.termSeconds == nil && $0.acceptsEphemeralHosts != true
      }
      let outdated: [HostReport] = doubtful.filter { $0.isInSync != nil }
      guard outdated.isEmpty else {
        throw LaunchFailure(
          "ephemeral hosts need Weft 0.7.0 or later on every host: upgrade \(outdated.nicknames)")
      }
      guard !doubtful.isEmpty else { return }
      StandardError.write(
        "Check that Weft is 0.7.0 or later on \(doubtful.nicknames): earlier versions refuse "
          + "ephemeral hosts.")
    }

    /// A new full member can join through a limited host, but another limited host cannot.
    private func isContact(_ host: HostReport) -> Bool {
      host.termSeconds == nil && (limited == nil ? host.isAdmitted : host.state == .member)
    }

    /// Returns the peers that this host dials, unless the new host can dial another member.
    private func awaitedTargets() -> [String] {
      let hosts: [HostReport] = (try? root.daemon.client.call(API.listHosts)) ?? []
      let others: [HostReport] = hosts.filter { isContact($0) && !$0.isLocal }
      guard limited != nil || !others.contains(where: { $0.isReachable && $0.isBehindNAT != true })
      else { return [] }
      return (try? root.daemon.client.call(API.listTargets)) ?? []
    }

    /// Returns this host and then the others that can be dialled, reachable ones first.
    private func members() throws -> [(id: String, address: String)] {
      var hosts: [HostReport] = try root.daemon.call(API.listHosts).filter(isContact)
      guard let own = hosts.firstIndex(where: \.isLocal) else {
        throw LaunchFailure(
          "this host is not a member, or is ephemeral: see 'weft status', or add --offline")
      }
      let local: HostReport = hosts.remove(at: own)
      let others: [HostReport] = hosts.filter { $0.isBehindNAT != true }
      let ordered: [HostReport] =
        others.filter(\.isReachable).shuffled() + others.filter { !$0.isReachable }
      return (address.isEmpty ? try ownAddresses(of: local.name) : address).map {
        (movableNames.contains($0) ? "" : local.id ?? "", $0)
      }
        + ordered.compactMap { host in host.address.map { (host.id ?? "", $0) } }
    }

    /// Returns the first public one of `mesh.addresses`, and one detected address of each family.
    /// An address that a peer has dialled wins, because a host behind NAT does not know its own.
    private func ownAddresses(of name: PeerName) throws -> [String] {
      let status: StatusReport = try root.daemon.call(API.status)
      let file: GeneratedConfigFile = (try? GeneratedConfigFile.read()) ?? GeneratedConfigFile([])
      let advertised: [String] = file.texts(of: "mesh.addresses").filter {
        PeerTarget($0).flatMap { UnderlayAddress($0.host) }?.isPrivate == false
      }
      var all: [String] = []
      let limited: [PeerName] = try root.daemon.call(API.listHosts).filter { $0.state == .limited }
        .map(\.name)
      all += try root.daemon.call(API.listPeers).filter { !limited.contains($0.name) }.flatMap(
        \.connections
      )
      .filter { $0.outbound && !$0.isTunnel && $0.peer.name == name }.map(\.address)
      all.append(LaunchSummary.ownAddress(status, file: file))
      if file.texts(of: "mesh.listen").allSatisfy({ UnderlayAddress($0)?.isAny == true }) {
        all += (status.underlay.routedAddresses ?? []).map(\.description)
        all += (status.underlay.ipv6Addresses ?? []).map(\.address)
          .filter { $0.isUnicast && !$0.isPrivate }.map(\.description)
      }
      var families: Set<Bool> = []
      let detected: [PeerTarget] = all.compactMap { PeerTarget($0) }
        .filter { families.insert($0.host.contains(":")).inserted }
      var seen: Set<String> = []
      return (advertised.prefix(1).compactMap { PeerTarget($0) } + detected).compactMap { target in
        let host: String = target.host.contains(":") ? "[\(target.host)]" : target.host
        return (target.port ?? status.mesh?.port).map { "\(host):\($0)" }
      }.filter { seen.insert($0).inserted }
    }
  }

  struct List: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "List the invitations and the hosts that have used them.",
      discussion: """
        An invitation that was created with --offline appears after its first use. A reusable one \
        is stranded if all members that its token names are gone or unreachable.

        EXAMPLES
          weft invite list

        \(exitCodes)
        """, aliases: ["ls"])

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      try connection.show(API.listInvitations) {
        TextReport.text(invitations: $0, now: Int(Date().timeIntervalSince1970))
      }
    }
  }

  struct Withdraw: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Stop an invitation from admitting hosts.",
      discussion: """
        Hosts that have already joined stay members; see 'weft remove'.

        EXAMPLES
          weft invite withdraw 3f9c
          weft invite withdraw --token-file token

        \(exitCodes)
        """, aliases: ["rm", "remove"])

    @Argument(help: "The invitation's ID from 'weft invite list', or a unique prefix.")
    var id: String?

    @Option(help: ArgumentHelp("Withdraw the token in this file.", valueName: "path"))
    var tokenFile: String?

    @OptionGroup var root: RootKeyOptions

    func validate() throws {
      guard (id?.isEmpty == false) != (tokenFile != nil) else {
        throw ValidationError("give either an invitation's ID or --token-file")
      }
    }

    func run() throws {
      KeyTask.forbidDumps()
      var prefix: String = id ?? ""
      if let tokenFile {
        let token = try KeyTask(.readToken, secret: KeyTask.readSecret(tokenFile)).run()
        try root.publish(token)
        prefix = token.invitationID
      }
      let found = try root.daemon.call(API.listInvitations).filter { $0.id.hasPrefix(prefix) }
      guard let invitation = found.first, found.count == 1 else {
        throw LaunchFailure(
          "\(found.isEmpty ? "no" : "more than one") invitation has the ID '\(prefix.prefix(16))': "
            + "see 'weft invite list'")
      }
      var task: KeyTask = try root.task(.withdraw)
      task.ids = [invitation.id]
      try root.publish(task.run())
      print("Withdrew invitation \(invitation.id).")
      if !invitation.hosts.isEmpty {
        let names: String = TextTable.printable(invitation.hosts.joined(separator: ", "))
        let effect: String =
          invitation.termSeconds == nil
          ? "are not affected" : "stay until all hosts have retired them"
        print("Hosts that have already joined \(effect): \(names).")
      }
      try root.daemon.reportDelivery(otherwise: "they accept the token")
    }
  }
}

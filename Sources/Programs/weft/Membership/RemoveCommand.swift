// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import IPAMAPI
import Inet
import MeshAPI
import StatusAPI

struct RemoveCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "remove",
    abstract: "Remove hosts from the cluster permanently.",
    discussion: """
      Revokes each host's key, closes its invitation and reclaims its addresses. The host need not \
      cooperate, and can return only with a new invitation.

      A host could have created others, so you must confirm the hosts that share its invitation \
      or that it alone admitted. Name any host that you do not recognise for removal, too.

      EXAMPLES
        weft remove host-b
        weft remove --replace-root --root-key backup.key host-a

      \(InviteCommand.exitCodes)
      """)

  @Argument(help: ArgumentHelp("Hosts, by nickname, peer name or ID.", valueName: "host"))
  var names: [String]

  @Flag(help: "Also replace the root key. Required for the host that made the key.")
  var replaceRoot: Bool = false

  @OptionGroup var change: RootChangeOptions

  private var daemon: DaemonSocketOptions { change.root.daemon }

  func run() throws {
    KeyTask.forbidDumps()
    let hosts: [HostReport] = try daemon.call(API.listHosts)
    // A limited host refuses this request.
    _ = try daemon.call(API.roster)
    let removed: [HostReport] = hosts.with(ids: try names.map { try id(of: $0, among: hosts) })
    if let own = removed.first(where: \.isLocal) {
      throw LaunchFailure(
        "\(own.nickname) is this host: run the command on a member that stays, with --root-key FILE"
          + (own.holdsRoot ? " and --replace-root" : ""))
    }
    if let holder = removed.first(where: \.holdsRoot), !replaceRoot {
      throw LaunchFailure(
        "\(holder.nickname) made the root key and could invite itself again: add --replace-root")
    }
    let ephemeral: [HostReport] = removed.filter { $0.termSeconds != nil && $0.isAdmitted }
    if !ephemeral.isEmpty {
      StandardError.write(
        "Removing \(ephemeral.nicknames) closes the token of the whole group. An ephemeral host "
          + "that has merely died retires by itself, and 'weft rmpeer' frees its addresses at once."
      )
    }
    let wasOpen: [String] = try openInvitations()
    try change.apply(removing: removed, among: hosts, replacesRoot: replaceRoot)
    print("Removed \(removed.nicknames).")
    let remaining: [HostReport] = try daemon.reportDelivery(
      otherwise: "they accept \(removed.nicknames)"
    ).filter(\.isAdmitted)
    if let kept = remaining.with(ids: removed.compactMap(\.id)).first {
      throw LaunchFailure(
        "the root key was replaced meanwhile, so \([kept].nicknames) is a member again: run the "
          + "command with the new key")
    }
    for host in removed where !remaining.contains(where: { $0.name == host.name }) {
      reclaimAddresses(of: host)
      // The entries are keys of records. An import ends with its host.
      let lasting: [String] = host.authored.filter { !$0.hasPrefix("import ") }
      guard !lasting.isEmpty else { continue }
      print("Last written by \([host].nicknames), and still in force:")
      for record in lasting { print("  \(TextTable.printable(record))") }
    }
    let open: [String] = try openInvitations()
    let closed: [String] = wasOpen.filter { !open.contains($0) }
    if !closed.isEmpty, !replaceRoot {
      print(
        "Closed the invitation \(closed.joined(separator: ", ")), whose token a removed host has. "
          + "Further hosts need a new token from 'weft invite'.")
    }
    try warn(about: remaining, openInvitations: open)
  }

  private func openInvitations() throws -> [String] {
    try daemon.call(API.listInvitations).filter { $0.state == "open" }.map(\.id)
  }

  /// A member takes precedence over a removed host of the same name.
  private func id(of name: String, among hosts: [HostReport]) throws -> String {
    let matches: [HostReport] = hosts.filter {
      $0.nickname == name || $0.name == PeerName(name) || $0.id == name
    }
    let current: [HostReport] = matches.filter { $0.state != .removed }
    guard current.count < 2 else {
      throw LaunchFailure(
        "\(current.count) hosts are called '\(name)': give an ID from 'weft hosts'")
    }
    guard let host = current.first ?? matches.first else {
      throw LaunchFailure("there is no host '\(name)': see 'weft hosts'")
    }
    guard let id = host.id else {
      throw LaunchFailure(
        "\(name) has no key to revoke: run 'weft require-keys --force' on all other hosts")
    }
    return id
  }

  private func reclaimAddresses(of host: HostReport) {
    let shares = (try? daemon.client.call(API.status))?.allocation?.shares
    guard shares?.contains(where: { $0.owner.name == host.name }) == true else { return }
    // The request fails until the host has left the topology.
    var report: RangeTakeoverReport?
    _ = DaemonLauncher.wait(seconds: 5) {
      report = try? daemon.client.call(API.takeOver, "\(host.name)")
      return report != nil
    }
    let nickname: String = [host].nicknames
    print(
      report.map { "Reclaimed \($0.count) addresses from \(nickname)." }
        ?? "The addresses of \(nickname) are not reclaimed yet: run 'weft rmpeer \(host.name)'.")
  }

  private func warn(about members: [HostReport], openInvitations open: [String]) throws {
    if !open.isEmpty {
      print(
        "Invitations that are still open: \(open.joined(separator: ", ")). If a removed host has "
          + "seen the token of one, run 'weft invite withdraw ID'.")
    }
    let lenient: [HostReport] = members.filter { $0.requiresKeys == false }
    if !lenient.isEmpty {
      print(
        "Warning: a removed host can return under another name while the password or open peers "
          + "are accepted. Run 'weft require-keys' on \(lenient.nicknames).")
    }
    if let subnets = try daemon.call(API.status).mesh?.trustedSubnets {
      print(
        "Warning: a removed host inside mesh.trusted_subnets (\(subnets.joined(separator: ", "))) "
          + "can still read and forge the members' frames. Disconnect the host from that network.")
    }
  }
}

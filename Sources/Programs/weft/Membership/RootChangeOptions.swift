// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshAPI

/// The options and steps that removals and root replacements share.
struct RootChangeOptions: ParsableArguments {
  @Flag(name: .shortAndLong, help: "Confirm the hosts that are certified anew, without asking.")
  var yes: Bool = false

  @Option(
    help: ArgumentHelp(
      "Where to write a replacement root key (default: \(RootKeyOptions.defaultPath)).",
      valueName: "path"), completion: .file())
  var newRootKey: String?

  @OptionGroup var root: RootKeyOptions

  /// With `trustsOldKey`, a replacement keeps the removals that only unreachable members know of.
  func apply(
    removing removed: [HostReport], among hosts: [HostReport], replacesRoot: Bool,
    trustsOldKey: Bool = false
  ) throws {
    var task: KeyTask = try root.task(replacesRoot ? .replaceRoot : .remove, newKey: newRootKey)
    task.ids = removed.compactMap(\.id)
    task.holder = hosts.first(where: \.isLocal)?.id
    let unsynced: [HostReport] = hosts.filter {
      $0.state == .member && $0.isInSync != true && !removed.contains($0)
    }
    task.keepsLateRemovals = trustsOldKey && !unsynced.isEmpty
    if replacesRoot, !unsynced.isEmpty {
      StandardError.write(
        "\(unsynced.nicknames) may know of a removal that this host does not. "
          + (trustsOldKey
            ? "The old key can therefore still remove hosts, until you replace the key again with "
              + "all members in sync. If the old key is stolen, add --stolen."
            : "The new key makes such a host a member again, so check 'weft hosts' afterwards."))
    }
    let result: KeyTask.Result = try task.run()
    let recertified: [HostReport] = hosts.with(ids: result.recertified)
    guard recertified.count == result.recertified.count else {
      throw LaunchFailure("a host has just joined, and nothing was changed: run the command again")
    }
    try confirm(recertified.filter { !$0.isLocal }, replacesRoot: replacesRoot)
    if replacesRoot { try install(result) } else { try root.publish(result) }
    if !recertified.isEmpty { print("Certified anew: \(recertified.nicknames).") }
  }

  private func confirm(_ hosts: [HostReport], replacesRoot: Bool) throws {
    guard !hosts.isEmpty, !yes else { return }
    StandardError.write(
      replacesRoot
        ? "The new root key will certify these hosts:"
        : "A removed host could have created these hosts:")
    for host in hosts {
      StandardError.write("  \(host.id ?? "")  \(host.nickname)  \(host.address ?? "")")
    }
    guard Prompt.confirm("Keep all of them as members?") else {
      throw LaunchFailure(
        "nothing was changed: add --yes to keep these hosts, and name unknown hosts in "
          + "'weft remove'")
    }
  }

  /// Keeps both keys on disk until the member has accepted the replacement.
  private func install(_ result: KeyTask.Result) throws {
    let path: String = newRootKey ?? RootKeyOptions.defaultPath
    let staged: String = FileIO.unusedName(after: RootKeyOptions.stagingPath(for: path))
    try FileIO.replace(staged, by: Array(result.rootKey.utf8), mode: 0o600)
    // If the command ends here, the next command finds the key, given the same paths.
    if newRootKey != nil {
      StandardError.write("Until it is accepted, the new key is in \(staged).")
    }
    try root.publish(result)
    if path != root.path { try FileIO.setAside(path) }
    try FileIO.move(staged, to: path)
    print("Wrote the new root key to \(path). All invitations are void.")
    print("Renew your backup with 'weft root backup FILE'.")
  }
}

// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import FoundationEssentials
import MeshAPI

struct RootCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "root",
    abstract: "Back up, move or replace the cluster's root key.",
    discussion: """
      The root key signs invitations and removals. A cluster runs without the key, but cannot \
      invite or remove hosts if the key is lost.

      EXAMPLES
        weft root backup /mnt/usb/weft-root.key
        weft root replace

      \(InviteCommand.exitCodes)
      """, subcommands: [Backup.self, Replace.self])

  struct Backup: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Verify the root key and copy it to a file.",
      discussion: """
        To use the copy, pass --root-key on any member.

        EXAMPLES
          weft root backup --move /mnt/usb/weft-root.key
          weft root backup - | gpg --symmetric > weft-root.key.gpg

        \(InviteCommand.exitCodes)
        """)

    @Argument(help: "A new file, or - for standard output.", completion: .file())
    var file: String

    @Flag(help: "Delete the original once the copy is on disk.")
    var move: Bool = false

    @OptionGroup var root: RootKeyOptions

    func validate() throws {
      guard !move || (file != "-" && root.path != "-") else {
        throw ValidationError("--move needs two files: with -, delete the original yourself")
      }
    }

    func run() throws {
      KeyTask.forbidDumps()
      let isOffline: Bool = (try? root.daemon.client.call(API.roster)) == nil
      let key: String = try root.task(.checkRoot, isOffline: isOffline).run().rootKey
      guard file != "-" else { return print(key, terminator: "") }
      guard !FileManager.default.fileExists(atPath: file) else {
        throw LaunchFailure("\(file) already exists: name a new file")
      }
      try FileIO.replace(file, by: Array(key.utf8), mode: 0o600)
      if move { try FileManager.default.removeItem(atPath: root.path) }
      print("\(move ? "Moved" : "Copied") the root key to \(file). Keep that file secret.")
    }
  }

  struct Replace: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Replace the root key and certify all members anew.",
      discussion: """
        Needs the current key. Traffic is not interrupted. All invitations become void, and so \
        does the old key. While a member is out of reach, the old key's removals stay valid.

        EXAMPLES
          weft root replace
          weft root replace --yes --root-key old.key --new-root-key new.key

        \(InviteCommand.exitCodes)
        """)

    @Flag(help: "Take all power from the old key, even if members are out of reach.")
    var stolen: Bool = false

    @OptionGroup var change: RootChangeOptions

    func run() throws {
      KeyTask.forbidDumps()
      let hosts: [HostReport] = try change.root.daemon.call(API.listHosts)
      try change.apply(removing: [], among: hosts, replacesRoot: true, trustsOldKey: !stolen)
      try change.root.daemon.reportDelivery(otherwise: "they trust the old root key")
    }
  }
}

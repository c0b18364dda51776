// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Inet
import MeshAPI

struct InitCommand: CommandWithShortHelp {
  static let configuration = CommandConfiguration(
    commandName: "init",
    abstract: "Create an encrypted cluster that hosts join by invitation, and start Weft.",
    discussion: """
      Creates the cluster's root key and this host's key, writes the configuration and starts \
      weftd. Add hosts with 'weft invite' and 'weft join'.

      The default subnet is the lower half of the range, which leaves room for named networks. \
      --ipv6 chooses a random prefix (RFC 4193).

      A configuration file that you have written is kept, and gets only the settings that you \
      give. On a host that is already launched, the settings stay and a migration to keys begins. \
      'weft status' shows the next step.

      EXAMPLES
        weft init
        weft init --ipv6 --ipalloc-range 10.2.0.0/16
        weft init --offline --root-key root.key

      FILES
        /etc/weft/root.key    the root key; back it up with 'weft root backup'
        /etc/weft/keys/       this host's key and the membership records

      EXIT CODES
        0     success
        1     this host already belongs to a cluster
        64    usage error
        69    weftd is not installed, or did not start
        77    permission denied: run as root
        78    invalid settings; nothing was changed
      """)

  static let shortHelp = ShortHelp(
    paragraphCount: 2,
    options: [
      "--trusted-subnets", "--interface", "--nickname", "--advertise", "--ipalloc-range", "--ipv6",
      "--root-key", "--offline",
    ])

  @Option(help: ArgumentHelp("Where to write the root key.", valueName: "path"))
  var rootKey: String = RootKeyOptions.defaultPath

  @Flag(help: "Only create the root key; see 'weft invite --bootstrap'.")
  var offline: Bool = false

  @Flag(help: "Replace this host's key and set an old root key aside. Policies stay.")
  var force: Bool = false

  @Flag(help: "Do not start Weft when the host boots.")
  var noRestart: Bool = false

  @OptionGroup(title: "Settings") var options: LaunchOptions

  func run() throws {
    ChildProgram.hideOwnArgument(of: "--password")
    KeyTask.forbidDumps()
    if offline { try createRootOnly() } else { try createCluster() }
  }

  private func createRootOnly() throws {
    let root: KeyTask.Result = try createRoot(
      for: GeneratedConfigFile(try withNewClusterDefaults().settings()))
    print("Created cluster \(root.cluster). Its root key is \(rootKey): keep a backup.")
    print("For the first hosts: weft invite --bootstrap --root-key \(rootKey)")
  }

  private func createCluster() throws {
    let host = try HostSetup()
    guard !host.hasCertificate || force else {
      throw LaunchFailure(
        "this host already belongs to a cluster: 'weft start' starts Weft, 'weft invite' adds a "
          + "host, and 'weft init --force' creates a new cluster")
    }
    let file: GeneratedConfigFile = try host.configuration(
      host.isInUse ? options : withNewClusterDefaults(), peers: [],
      defaults: host.underlay(options, towards: []))
    // Starting weftd changes the working directory.
    let path: String = URL(filePath: rootKey).path
    let previous: String = FileIO.unusedName(after: path)
    let root: KeyTask.Result = try createRoot(for: file)
    do { try host.enrol(token: root.token, with: file) {} } catch {
      try? FileManager.default.removeItem(atPath: path)
      if (try? FileIO.move(previous, to: path)) != nil { print("The previous root key is back.") }
      throw error
    }
    try host.finish(startsAtBoot: !noRestart)
    if host.file?.isEdited == true, host.status == nil, !force,
      file.texts(of: "ipam.default_subnet").isEmpty
    {
      print(
        "Warning: \(GeneratedConfigFile.path) is kept, and has no ipam.default_subnet. The default "
          + "subnet is then the whole range, and is not separate from named networks. If the "
          + "cluster has no containers and no other hosts yet, set that key to a part of the range "
          + "and run 'weft reload'.")
    }
    print(
      """

      Created cluster \(root.cluster). Inviting and removing hosts needs the root key,
      \(path). Back it up, and add --move to keep it off this host:
          weft root backup FILE
      To add a host, run 'weft invite' here and 'weft join' there.
      """)
  }

  private func createRoot(for file: GeneratedConfigFile) throws -> KeyTask.Result {
    guard force || !FileManager.default.fileExists(atPath: rootKey) else {
      throw LaunchFailure("\(rootKey) already exists: move that root key away, or add --force")
    }
    var task = KeyTask(.createRoot)
    task.settings = Dictionary(file.values.map { ($0.key, $0.value) }) { first, _ in first }
    let result: KeyTask.Result = try task.run()
    if rootKey == RootKeyOptions.defaultPath {
      try FileIO.makeDirectory(GeneratedConfigFile.directory, mode: 0o755)
    }
    if let old = try FileIO.setAside(rootKey) { print("The previous root key is now \(old).") }
    try FileIO.replace(rootKey, by: Array(result.rootKey.utf8), mode: 0o600)
    return result
  }

  private func withNewClusterDefaults() -> LaunchOptions {
    var options: LaunchOptions = options
    // Half of a smaller range would not hold a /24 network.
    if options.ipallocDefaultSubnet == nil,
      let range = IPv4Prefix(options.ipallocRange ?? "10.32.0.0/12"), range.length <= 23
    {
      options.ipallocDefaultSubnet = "\(range.network)/\(range.length + 1)"
    }
    if options.ipv6Prefix ?? (options.hasIPv6 ? "auto" : nil) == "auto" {
      let bits: UInt64 = 0xFD << 40 | UInt64.random(in: 0..<1 << 40)
      let groups: [String] = [32, 16, 0].map { (shift: UInt64) in
        String(bits >> shift & 0xFFFF, radix: 16)
      }
      options.ipv6Prefix = "\(groups.joined(separator: ":"))::/96"
    }
    return options
  }
}

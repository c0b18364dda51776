// SPDX-License-Identifier: Apache-2.0

// `LaunchOptions` and `ObsoleteFlags` parse Weave Net's command line, and `UnderlayDetection`
// selects the interface. The result is a `GeneratedConfigFile`, which `StagedConfiguration`
// installs. `DaemonLauncher` and `DockerProxyLauncher` start and stop weftd and the Docker proxy,
// and `LaunchSummary` prints the outcome. `WeaveMigration` and `DoctorCommand` delegate netlink
// work to weftd through `DaemonTask`.

import APIClient
import ArgumentParser
import FoundationEssentials
import MeshAPI

struct LaunchCommand: CommandWithShortHelp {
  static let configuration = CommandConfiguration(
    commandName: "launch",
    abstract: "Start Weft on this host and connect to other hosts.",
    usage: "weft launch [<options>] [<peer> ...]",
    discussion: """
      Writes and validates the configuration, starts weftd and waits until it responds. With \
      systemd, enables and starts weft.service. Accepts the flags of 'weave launch'.

      The mesh is open, or protected by a shared password. For a new cluster, prefer 'weft init', \
      which gives each host a key. A host keeps its key or its password even if its \
      configuration was lost; only --no-password discards a password.

      Without peers or settings, the existing configuration is used. With any, the file is \
      regenerated and only the password and the keys are kept. Replacing a file that you have \
      edited requires --force.

      The first launch migrates a Weave Net installation stopped with 'weave stop': its flags, \
      password, peer name, addresses and running containers. 'weft stop --to-weave' rolls back.

      EXAMPLES
        weft launch
        weft launch host-a && eval $(weft env)
        weft launch --password-file secret --ipalloc-range 10.2.0.0/16 host-a

      ENVIRONMENT
        WEFT_PASSWORD, WEAVE_PASSWORD    same as --password
        WEFT_PORT, WEAVE_PORT            same as --port
        WEFT_MTU, WEAVE_MTU              same as --mtu
        WEAVE_HTTP_ADDR                  same as --http-addr
        WEAVE_STATUS_ADDR                same as --status-addr
        DOCKER_HOST                      same as --docker-api, if it is a unix socket

      FILES
        /etc/weft/weft.toml          the configuration
        /etc/weft/launch.password    the password, readable only by root
        /var/lib/weft/weftd.log      weftd's log, without systemd

      EXIT CODES
        0     success
        1     weftd is running with other settings, or the file is edited or unusable
        64    usage error
        69    weftd is not installed, or did not start
        77    permission denied: run as root
        78    invalid settings; nothing was changed
      """)

  static let shortHelp = ShortHelp(
    paragraphCount: 3,
    options: [
      "--password-file", "--interface", "--ipalloc-range", "--resume", "--force", "--dry-run",
    ])

  @Argument(
    parsing: .allUnrecognized,
    help: ArgumentHelp(
      "Names or addresses of other hosts; one is enough to discover the rest.", valueName: "peer"))
  var words: [String] = []

  @OptionGroup(title: "Settings") var options: LaunchOptions

  @Flag(help: "Keep the peers in the existing configuration.")
  var resume: Bool = false

  @Flag(help: "Overwrite an edited configuration, keeping a backup.")
  var force: Bool = false

  @Flag(help: "Do not start Weft when the host boots.")
  var noRestart: Bool = false

  @Flag(help: "Print the configuration without changing anything.")
  var dryRun: Bool = false

  @Option(
    help: ArgumentHelp(
      "Migrate from this Weave Net data file; pass Weave's launch flags yourself.",
      valueName: "path"
    ),
    completion: .file())
  var weaveData: String?

  @Flag(help: "Do not migrate from Weave Net.")
  var noWeave: Bool = false

  func run() throws { try launch(readsEnvironment: true) }

  func launch(readsEnvironment: Bool) throws {
    ChildProgram.hideOwnArgument(of: "--password")
    var options = options
    var peers = try ObsoleteFlags.peers(among: words, options: &options, isQuiet: !readsEnvironment)
    guard !resume || peers.isEmpty else {
      throw ValidationError("--resume keeps the configured peers: specify either --resume or peers")
    }
    if readsEnvironment { try options.takeEnvironment() }
    var settings = try options.settings()
    var password = try options.secret()
    if !dryRun { try DaemonLauncher.takeTurn() }

    let old = try GeneratedConfigFile.read()
    let move = try findWeave(old: old, options: &options)
    if let move {
      peers += move.peers.filter { !peers.contains($0) }
      (settings, password) = (try options.settings(), try password ?? options.secret())
      for line in move.lines { print(dryRun ? "# \(line)" : line) }
    }
    let isSet = !peers.isEmpty || !settings.isEmpty || password != nil || options.hasOtherChoices
    let isRestored: Bool = InstalledHost(file: old).hasLostConfiguration
    if let old, !old.isPackageDefault, old.isEdited || !isRestored, !isSet, !force {
      guard !dryRun else { return print(old.text, terminator: "") }
      return try start(old, draft: nil)
    }
    var all =
      settings + (try options.docker()) + mesh(peers, isEncrypted: password != nil, old: old)
    if old?.isPackageDefault != false || isRestored, options.ipallocRange == nil {
      all += lostAddressSettings(besides: all)
    }
    all += options.firewall(after: isRestored ? nil : old)
    if options.interface == nil {
      let hosts = (resume ? old?.peers ?? [] : peers).map(\.host)
      let found = UnderlayDetection.interface(towards: options.host.map { [$0] } ?? hosts)
      all += [.text("underlay", "interface", found)].compactMap { $0 }
    }
    let file: GeneratedConfigFile = GeneratedConfigFile(all).yielding()
    guard !dryRun else { return print(file.text, terminator: "") }
    guard force || old?.isEdited != true else {
      throw LaunchFailure(
        "\(GeneratedConfigFile.path) was edited by hand: to use it, run 'weft launch' without "
          + "peers or settings (check the environment too); "
          + "to replace it and keep a backup, add --force")
    }
    // Older versions omitted [docker] by default; do not treat that as a changed setting.
    let earlier = GeneratedConfigFile(all.filter { $0.section != "docker" })
    if let old, !options.namesDocker, APIClient(socketPath: old.socketPath).isServed(),
      !StagedConfiguration(file: earlier, password: password, old: old).changesSomething
    {
      return try start(old, draft: nil)
    }
    let draft = StagedConfiguration(
      file: file, password: password, old: old, dropsPassword: options.noPassword)
    if draft.changesSomething, GeneratedConfigFile.isManaged {
      return try startManaged(ignoring: draft, isMigration: move != nil)
    }
    if isRestored, move == nil { explainRestoration(isMember: file.usesKeys) }
    try start(file, draft: draft.changesSomething ? draft : nil, move: move)
  }

  /// Starts with a file that must not be replaced, unless that would ignore a password.
  private func startManaged(ignoring draft: StagedConfiguration, isMigration: Bool) throws {
    let reason: String = "\(GeneratedConfigFile.path) is a link or read-only"
    let installed: [UInt8]? = try draft.old?.texts(of: "mesh.password_file").first
      .flatMap(FileIO.read)
    guard let old = draft.old, !isMigration, !draft.dropsPassword,
      draft.password ?? installed == installed
    else {
      throw LaunchFailure("\(reason): put these settings into that file, and run 'weft start'")
    }
    old.warn(ofIgnored: draft.file.ownValues, because: reason)
    try start(old, draft: nil)
  }

  /// What a host with a password last ran with. A member gets these settings from its cluster.
  private func lostAddressSettings(
    besides given: [GeneratedConfigFile.Entry]
  ) -> [GeneratedConfigFile.Entry] {
    guard let record = ClosedMeshRecord.read(), record.keysDirectory == nil else { return [] }
    return (record.ipam ?? [:]).sorted { $0.key < $1.key }.compactMap { key, value in
      let isGiven: Bool = given.contains { $0.section == "ipam" && $0.line.hasPrefix("\(key) ") }
      return isGiven ? nil : GeneratedConfigFile.Entry.text("ipam", key, value)
    }
  }

  private func explainRestoration(isMember: Bool) {
    guard isMember else {
      return print(
        "This host has lost its configuration. If it had peers or other flags, run 'weft stop' "
          + "and launch it with all of them.")
    }
    print(
      """
      This host has lost its configuration, but is a member of a cluster. It starts with its key
      and the cluster's settings; flags that only this host had must be given again.
      """)
    guard options.password == nil, options.passwordFile == nil else { return }
    let path: String = StagedConfiguration.passwordPath
    print(
      "If some peers have no key yet, run 'weft stop', "
        + (FileManager.default.fileExists(atPath: path)
          ? "and launch again with --password-file \(path)."
          : "set mesh.accept_open_peers in the new file, and launch again."))
  }

  /// Looks for a stopped Weave Net to migrate, on the first launch or with `--weave-data`.
  private func findWeave(
    old: GeneratedConfigFile?, options: inout LaunchOptions
  ) throws -> WeaveMigration? {
    guard !noWeave || weaveData == nil else {
      throw ValidationError("give only one of --weave-data and --no-weave")
    }
    let hasRun: Bool = InstalledHost(file: old).isMember || ClosedMeshRecord.read() != nil
    let isFirst: Bool = old?.isPackageDefault != false && !hasRun
    // Without the migrated configuration, weftd would run those containers without the password.
    if WeaveMigration.hasBegun, isFirst {
      throw LaunchFailure(
        "a migration from Weave Net was interrupted: run 'weft stop --to-weave' and launch again")
    }
    guard !noWeave, isFirst || weaveData != nil else { return nil }
    if WeaveMigration.hasBegun {
      throw LaunchFailure(
        "an earlier launch already migrated Weave Net: continue with --no-weave, or roll back with "
          + "'weft stop --to-weave'")
    }
    return try WeaveMigration(dataPath: weaveData, options: &options)
  }

  /// Returns the peer, password and key entries, which may be carried over from the old file.
  private func mesh(
    _ peers: [PeerTarget], isEncrypted: Bool, old: GeneratedConfigFile?
  ) -> [GeneratedConfigFile.Entry] {
    let peers = (resume ? old?.peers ?? [] : []) + peers
    // Neither an omitted flag nor a lost file may open the mesh. If the keys or the password are
    // lost too, weftd refuses to start.
    let host = InstalledHost(file: old)
    let last: String? = old?.texts(of: "mesh.password_file").first ?? host.forgottenPasswordFile
    let kept: String? = options.noPassword ? nil : last
    let acceptsOpenPeers: String? = old?.texts(of: "mesh.accept_open_peers").first
    return [
      .text("mesh", "keys_directory", host.isMember ? host.keysDirectory : nil),
      .plain("mesh", "accept_open_peers", host.isMember ? acceptsOpenPeers : nil),
      .list("mesh", "peers", peers.isEmpty ? nil : peers.map(\.description)),
      .text("mesh", "password_file", isEncrypted ? StagedConfiguration.passwordPath : kept),
    ].compactMap { $0 }
  }

  private func start(
    _ file: GeneratedConfigFile, draft: StagedConfiguration?, move: WeaveMigration? = nil
  ) throws {
    let service = DaemonLauncher(socketPath: file.socketPath)
    if APIClient(socketPath: (draft?.old ?? file).socketPath).isServed() {
      guard draft == nil else {
        throw LaunchFailure(
          "weftd is already running with different settings: run 'weft stop' first, or add a peer "
            + "with 'weft connect'")
      }
      print("weftd is already running.")
    } else if let move {
      try move.execute(for: service) {
        try draft?.validateAndInstall()
        try service.start()
      }
    } else {
      try draft?.validateAndInstall()
      if draft == nil { print("Starting with \(GeneratedConfigFile.path) as it is.") }
      // A proxy that outlived weftd still has the old settings.
      if DockerProxyLauncher.isRunning { try DockerProxyLauncher.stop() }
      try service.start()
    }
    try service.setStartAtBoot(!noRestart)
    if file.proxySettings != nil { try DockerProxyLauncher.start() }
    try LaunchSummary(file: file, service: service).show()
  }
}

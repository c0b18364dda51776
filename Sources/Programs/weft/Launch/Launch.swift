// SPDX-License-Identifier: Apache-2.0

// `Launch` and `Stop` are the commands. `LaunchOptions` and `RetiredFlags` read Weave Net's command
// line, `UnderlayChoice` finds the interface, `LaunchFile` is the text that comes of both, and
// `LaunchDraft` puts it in place. `DaemonService` starts and ends weftd, `ProxyService` the proxy
// for Docker, and `LaunchSummary` says
// what came of it. `WeaveMove` takes a stopped Weave Net over, and `Doctor` looks at the host; both
// send weftd on an `Errand`.

import ArgumentParser
import ControlClient
import FoundationEssentials
import Reports

/// `weft launch`.
struct Launch: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    abstract: "Start Weft on this host, and join other hosts.",
    usage: "weft launch [<options>] [<peer> ...]",
    discussion: """
      Writes the configuration, has weftd check it, starts weftd and waits until it answers. With \
      systemd it starts weft.service, now and at each boot. The flags are those of 'weave launch'.

      Without peers and settings it starts with the file as it is. With any, the file is written \
      anew and only the password is kept. A file that you have edited is not replaced without \
      --force.

      The first launch takes over a Weave Net that 'weave stop' has ended: its flags, password, \
      name, addresses and running containers. 'weft stop --to-weave' is the way back.

      EXAMPLES
        weft launch
        weft launch host-a && eval $(weft env)
        weft launch --password-file secret --ipalloc-range 10.2.0.0/16 host-a

      ENVIRONMENT
        WEFT_PASSWORD, WEAVE_PASSWORD    as --password
        WEFT_PORT, WEAVE_PORT            as --port
        WEFT_MTU, WEAVE_MTU              as --mtu
        WEAVE_HTTP_ADDR                  as --http-addr
        WEAVE_STATUS_ADDR                as --status-addr
        DOCKER_HOST                      as --docker-api, if it is a unix socket

      FILES
        /etc/weft/weft.toml          the configuration
        /etc/weft/launch.password    the password, for root alone
        /var/lib/weft/weftd.log      weftd's log, without systemd

      EXIT CODES
        0     weftd runs and answers
        1     weftd runs with other settings, or the file is edited or unusable
        64    the command line is wrong
        69    weftd is not installed, or did not start
        77    no permission: run it as root
        78    weftd refuses the settings; nothing was changed
      """)

  @Argument(
    parsing: .allUnrecognized,
    help: ArgumentHelp(
      "Names or addresses of other hosts; one is enough to find all.", valueName: "peer"))
  var words: [String] = []

  @OptionGroup(title: "Settings") var options: LaunchOptions

  @Flag(help: "Keep the peers that the file names.")
  var resume: Bool = false

  @Flag(help: "Write the file anew even if it was edited; a copy of it is kept.")
  var force: Bool = false

  @Flag(help: "Do not start Weft when the host boots.")
  var noRestart: Bool = false

  @Flag(help: "Print the file that weftd would get, and change nothing.")
  var dryRun: Bool = false

  @Option(
    help: ArgumentHelp(
      "Take over the Weave Net with this data file; its flags are yours to give.", valueName: "path"
    ),
    completion: .file())
  var weaveData: String?

  @Flag(help: "Take nothing over from Weave Net.")
  var noWeave: Bool = false

  func run() throws {
    ChildProgram.hideOwnArgument(of: "--password")
    try LaunchFailure.told(launch)
  }

  private func launch() throws {
    var options = options
    var peers = try RetiredFlags.peers(among: words, options: &options)
    guard !resume || peers.isEmpty else {
      throw ValidationError("--resume keeps the peers of the file: give it or peers, not both")
    }
    try options.takeEnvironment()
    var settings = try options.settings()
    var password = try options.secret()
    if !dryRun { try DaemonService.takeTurn() }

    let old = try LaunchFile.read()
    let move = try findWeave(old: old, options: &options)
    if let move {
      peers += move.peers.filter { !peers.contains($0) }
      (settings, password) = (try options.settings(), try password ?? options.secret())
      for line in move.lines { print(dryRun ? "# \(line)" : line) }
    }
    let isSet = !peers.isEmpty || !settings.isEmpty || password != nil || options.hasOtherChoices
    if let old, !old.isStarter, !isSet, !force {
      guard !dryRun else { return print(old.text, terminator: "") }
      return try start(old, draft: nil)
    }
    var all = settings + (try options.docker()) + mesh(peers, isSealed: password != nil, old: old)
    all += options.firewall(after: old)
    if options.interface == nil {
      let hosts = (resume ? old?.peers ?? [] : peers).map(\.host)
      let found = UnderlayChoice.interface(towards: options.host.map { [$0] } ?? hosts)
      all += [.text("underlay", "interface", found)].compactMap { $0 }
    }
    let file = LaunchFile(all)
    guard !dryRun else { return print(file.text, terminator: "") }
    guard force || old?.isEdited != true else {
      throw LaunchFailure(
        "\(LaunchFile.path) was edited by hand: run 'weft launch' without peers and settings, in"
          + " the environment too, to start with it, or add --force to replace it and keep a copy")
    }
    // Earlier versions wrote no section for Docker unless they were asked to.
    let earlier = LaunchFile(all.filter { $0.section != "docker" })
    if let old, !options.namesDocker, ControlClient(socketPath: old.socketPath).isServed(),
      !LaunchDraft(file: earlier, password: password, old: old).changesSomething
    {
      return try start(old, draft: nil)
    }
    let draft = LaunchDraft(file: file, password: password, old: old)
    try start(file, draft: draft.changesSomething ? draft : nil, move: move)
  }

  /// A stopped Weave Net, at the first launch or if it is asked for.
  private func findWeave(old: LaunchFile?, options: inout LaunchOptions) throws -> WeaveMove? {
    guard !noWeave || weaveData == nil else {
      throw ValidationError("give only one of --weave-data and --no-weave")
    }
    let isFirst = old?.isStarter != false
    // Without its file weftd would serve those containers without their password.
    if WeaveMove.hasBegun, isFirst {
      throw LaunchFailure("a take-over was cut short: run 'weft stop --to-weave', and launch again")
    }
    guard !noWeave, isFirst || weaveData != nil else { return nil }
    if WeaveMove.hasBegun {
      throw LaunchFailure(
        "an earlier launch has taken Weave Net over: go on with --no-weave, or go back"
          + " by 'weft stop --to-weave'")
    }
    return try WeaveMove(dataPath: weaveData, options: &options)
  }

  /// The peers and the password, which may be those of the file before.
  private func mesh(_ peers: [PeerTarget], isSealed: Bool, old: LaunchFile?) -> [LaunchFile.Entry] {
    let peers = (resume ? old?.peers ?? [] : []) + peers
    // A flag that was forgotten must not take the encryption off.
    let kept = options.noPassword ? nil : old?.texts(of: "mesh.password_file").first
    return [
      .list("mesh", "peers", peers.isEmpty ? nil : peers.map(\.description)),
      .text("mesh", "password_file", isSealed ? LaunchDraft.passwordPath : kept),
    ].compactMap { $0 }
  }

  private func start(_ file: LaunchFile, draft: LaunchDraft?, move: WeaveMove? = nil) throws {
    let service = DaemonService(socketPath: file.socketPath)
    if ControlClient(socketPath: (draft?.old ?? file).socketPath).isServed() {
      guard draft == nil else {
        throw LaunchFailure(
          "weftd runs already, with other settings: run 'weft stop' first, or add a peer by 'weft"
            + " connect'")
      }
      print("weftd runs already.")
    } else if let move {
      try move.carryOut(for: service) {
        try draft?.putInPlace()
        try service.start()
      }
    } else {
      try draft?.putInPlace()
      if draft == nil { print("Starting with \(LaunchFile.path) as it is.") }
      // One that has outlived weftd has the settings from before.
      if ProxyService.isRunning { try ProxyService.stop() }
      try service.start()
    }
    try service.setStartAtBoot(!noRestart)
    if file.proxySettings != nil { try ProxyService.start() }
    try LaunchSummary(file: file, service: service).show()
  }
}

// SPDX-License-Identifier: Apache-2.0

import ControlClient
import FoundationEssentials
import Reports

/// The command line.
enum Command {
  private static let usage = """
    usage: weft-kube prepare | follow | ready | --version | --help

      prepare   writes the file of weftd, and installs weft-cni on the host
      follow    tells weftd of nodes, pods, policies and services, until it is stopped;
                installs the list of plugins once weftd knows them
      ready     ends with 0 if weftd gives out addresses

    It runs in the pods of configs/kubernetes/weft.yaml. Its settings are in the environment;
    docs/kubernetes.md lists them.
    """

  /// Does what the arguments say; returns the exit code.
  static func run(_ arguments: [String]) -> Int32 {
    let settings = Settings(ProcessInfo.processInfo.environment)
    Host.endOnSignals()
    do throws(KubeError) {
      switch arguments {
      case ["prepare"]: try prepare(settings)
      case ["follow"]: try follow(settings)
      case ["ready"]: try checkReadiness(settings)
      case ["--version"]: print(Version.text)
      case ["--help"], ["-h"]: print(usage)
      default:
        Host.complain(usage)
        return 64
      }
      return 0
    } catch {
      Host.complain("weft-kube: \(error)")
      return 1
    }
  }

  private static func prepare(_ settings: Settings) throws(KubeError) {
    let (server, name) = (try APIServer(settings), try settings.nodeName())
    var file = try DaemonFile(settings)
    // A wrong setting stops the pod here, where its message is looked for.
    _ = try settings.replacesProxy()
    let cluster = persisting { () throws(KubeError) in try server.cluster() }
    let nodes = persisting { () throws(KubeError) in try server.nodes() }
    guard let own = nodes[name] else {
      throw KubeError("there is no node '\(name)': set WEFT_NODE_NAME from spec.nodeName")
    }
    file.place(own, among: nodes, of: cluster, interface: own.address.flatMap(Host.interface))
    let secrets = settings.secretFolder
    let isEncrypted = file.takePasswords(in: secrets) { FileManager.default.fileExists(atPath: $0) }
    try Host.replace(settings.daemonFile, with: Data(file.text.utf8), mode: 0o644)
    Log.info(
      "wrote \(settings.daemonFile): peer \(cluster.peer(of: name).name), \(nodes.count) nodes,"
        + (isEncrypted ? " encrypted" : " not encrypted"))
    try Installation(settings).installProgram()
  }

  private static func follow(_ settings: Settings) throws(KubeError) {
    let (server, options) = (try APIServer(settings), try Follower.Options(settings))
    var mirror = try ClusterMirror(server, settings)
    let cluster = persisting { () throws(KubeError) in try server.cluster() }
    var watch = Watch<ClusterNode>(server)
    let client = ControlClient(socketPath: settings.socket)
    var (follower, courier) = (Follower(options, cluster, server, client), Courier { .now })
    var installation = Installation(settings)
    while true {
      let progress = [watch.advance(at: .now), mirror.advance(at: .now)]
      courier.attend(to: mirror, daemon: Host.identity(ofFile: settings.socket)) {
        try client.set($0)
      }
      installation.attend(to: courier, at: .now)
      if let nodes = watch.objects { follower.attend(to: nodes, at: .now) }
      if !progress.contains(true) { Host.sleep(.milliseconds(50)) }
    }
  }

  private static func checkReadiness(_ settings: Settings) throws(KubeError) {
    let client = ControlClient(socketPath: settings.socket, timeout: .seconds(4))
    let report: AllocationReport
    do { report = try client.allocation() } catch { throw KubeError("\(error)") }
    guard report.phase == .ready else {
      throw KubeError("addresses are not given out (\(report.phase)): see `weft status ipam`")
    }
  }

  /// Tries until it works: on a new node the way to the API server comes only with kube-proxy.
  private static func persisting<Value>(_ body: () throws(KubeError) -> Value) -> Value {
    var backoff = Backoff()
    while true {
      do { return try body() } catch { Log.warning("\(error)") }
      Host.sleep(backoff.next())
    }
  }
}

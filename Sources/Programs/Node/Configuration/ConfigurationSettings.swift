// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Forwarding
import Inet
import Logging

/// The key table: every key a configuration file may hold.
enum ConfigurationSettings {
  static let logLevel = ConfigurationSetting<Logger.Level>.choice(
    .init(
      table: "", name: "log_level", takesEffect: .reload,
      meaning: "The least important messages still written."),
    default: .info, of: Logger.Level.allCases.map { ($0.rawValue, $0) })

  static let datapath: ConfigurationSetting<Configuration.Datapath> = .choice(
    .init(
      table: "", name: "datapath", takesEffect: .reload,
      meaning: "Who carries frames: the kernel what it can and the workers the rest, with GSO "
        + "packets (automatic); the workers all, by packet sockets with GSO packets (af_packet, or "
        + "segments); or the workers all, by AF_XDP (af_xdp, or engine). A file that asks for XDP "
        + "by another key means af_xdp. A change from or to af_xdp needs a restart."),
    default: .automatic,
    of: Configuration.Datapath.allCases.map { ($0.rawValue, $0) }
      + [("af_xdp", .engine), ("af_packet", .segments)])

  static let interface = ConfigurationSetting<String?>.optionalText(
    .init(
      table: "underlay", name: "interface", takesEffect: .restart,
      meaning: "The interface that reaches the other hosts; hosts behind others are reached "
        + "through the kernel's UDP sockets, as all are without this key. With the modes memif "
        + "and dpdk it is the tap that weftd makes, memif0 or dpdk0 without this key."),
    default: "none", accepted: "the name of an interface, its own or an altname, 1 to 127 bytes"
  ) { name in interfaceProblem(name).map { .bad($0) } ?? .good(name) }

  static let underlayMode = ConfigurationSetting<UnderlayMode>.choice(
    .init(
      table: "underlay", name: "mode", takesEffect: .restart,
      meaning:
        "How outer packets pass: on a physical or veth interface as datapath says, so by tc and "
        + "packet sockets unless that is af_xdp, and through the kernel's UDP sockets on other "
        + "interfaces or where that fails (automatic); through AF_XDP, or weftd does not start "
        + "(xdp); through UDP sockets, without a program on the interface (socket); through "
        + "memory that a client shares with weftd (memif); or through a device of DPDK (dpdk)."),
    default: .automatic, of: UnderlayMode.allCases.map { ($0.rawValue, $0) })

  static let vxlanPort = ConfigurationSetting<UInt16>.number(
    .init(
      table: "underlay", name: "vxlan_port", takesEffect: .restart,
      meaning: "The UDP port at which VXLAN arrives."),
    in: 1...65535, default: 4789)

  static let xdp = ConfigurationSetting<XDPMode>.choice(
    .init(
      table: "underlay", name: "xdp", takesEffect: .restart,
      meaning: "Whether the XDP program runs in the driver (native) or in the network stack "
        + "(generic, slower); automatic takes the driver if it can. A veth interface is used in "
        + "native mode or through sockets, unless underlay.mode is \"xdp\"."),
    default: .automatic, of: XDPMode.allCases.map { ($0.rawValue, $0) })

  static let copiesDSCP: ConfigurationSetting<Bool> = .flag(
    .init(
      table: "underlay", name: "copy_dscp", takesEffect: .reload,
      meaning: "Whether the outer header of VXLAN and ESP gets the DSCP of the packet in it, so "
        + "that the underlay's queues obey what containers ask for."),
    default: false)

  static let cores = ConfigurationSetting<[Int]?>.distinctNumbers(
    .init(
      table: "workers", name: "cores", takesEffect: .restart,
      meaning: "The cores that move frames, with one worker thread pinned to each."),
    noun: "core", in: 0...1023, countMax: SnapshotMemory.workerCountMax,
    default: "all cores but the first, at least one and at most \(SnapshotMemory.workerCountMax); "
      + "where the underlay may go through AF_XDP, no more than `underlay.interface` has queues, "
      + "else no more than \(ConfigurationSettings.workersOfSocketsMax)")

  /// Workers at most that there are by default for an underlay through UDP sockets: each has a
  /// queue with rings at every container's port, too.
  static let workersOfSocketsMax = 4

  static let idle = ConfigurationSetting<IdleMode>.choice(
    .init(
      table: "workers", name: "idle", takesEffect: .restart,
      meaning: "Whether a worker without frames sleeps (adaptive) or keeps its core busy for the "
        + "shortest delay (spin)."),
    default: .adaptive, of: IdleMode.allCases.map { ($0.rawValue, $0) })

  static let frames = ConfigurationSetting<Int>.powerOfTwo(
    .init(
      table: "workers", name: "frames", takesEffect: .restart,
      meaning: "How many frames each worker can hold at once, at 4 KiB of memory for each."),
    in: 1024...1_048_576, default: 16384)

  static let mtu = ConfigurationSetting<Int?>.optionalNumber(
    .init(
      table: "overlay", name: "mtu", takesEffect: .reload,
      meaning: "The MTU that containers' interfaces are given when they are attached; "
        + "VXLAN adds 50 bytes, and what does not fit into the underlay's MTU then travels in "
        + "pieces or, where it may not, is refused."),
    in: 576...65535, default: "the underlay's MTU (or 1500) less 50, with a password less 86",
    unit: "bytes")

  static let socket = ConfigurationSetting<String>.text(
    .init(
      table: "api", name: "socket", takesEffect: .restart,
      meaning: "The unix socket at which `weft` reaches this daemon."),
    default: "/run/weft/weft.sock",
    accepted: "an absolute path of at most 90 bytes", rule: socketProblem)

  static let onStop = ConfigurationSetting<Configuration.OnStop>.choice(
    .init(
      table: "attachments", name: "on_stop", takesEffect: .reload,
      meaning: "Whether a clean stop removes the containers' interfaces (remove) or leaves them, "
        + "dropping every frame, for the next start to take over (keep)."),
    default: .remove, of: Configuration.OnStop.allCases.map { ($0.rawValue, $0) })

  static let leaseSeconds = ConfigurationSetting<Int>.number(
    .init(
      table: "attachments", name: "lease_seconds", takesEffect: .reload,
      meaning: "How long the kernel goes on carrying containers' frames, by the policies of that "
        + "moment, after weftd has crashed or was killed."),
    in: 10...86_400, default: 300, unit: "seconds")

  static let attachmentsXDP = ConfigurationSetting<XDPMode>.choice(
    .init(
      table: "attachments", name: "xdp", takesEffect: .restart,
      meaning: "Whether the XDP programs of containers' and the host's own ports run in the driver "
        + "(native) or in the network stack (generic); automatic takes native if test frames "
        + "pass in that mode, else generic."),
    default: .automatic, of: XDPMode.allCases.map { ($0.rawValue, $0) })

  static let address = ConfigurationSetting<UnderlayAddress>.unicastAddress(
    .init(
      table: "vtep", name: "address", takesEffect: .reload,
      meaning: "The other host's address in the underlay."))

  static let vni = ConfigurationSetting<UInt32>.number(
    .init(
      table: "vtep", name: "vni", takesEffect: .reload,
      meaning: "The VXLAN network identifier that both hosts put on their frames."),
    in: 1...16_777_215, default: nil)

  static let port = ConfigurationSetting<UInt16>.number(
    .init(
      table: "vtep", name: "port", takesEffect: .reload,
      meaning: "The UDP port at which the other host listens."),
    in: 1...65535, default: 4789)
}

extension ConfigurationTable {
  /// The sections of a file in the order of the reference; the first is the top of the file.
  package static let all = [
    ConfigurationTable(
      name: "", isRepeated: false, meaning: "Keys that stand before the first section.",
      keys: [ConfigurationSettings.logLevel.key, ConfigurationSettings.datapath.key]),
    ConfigurationTable(
      name: "underlay", isRepeated: false,
      meaning: "The outer network: how frames travel between hosts.",
      keys: [
        ConfigurationSettings.interface.key, ConfigurationSettings.underlayMode.key,
        ConfigurationSettings.vxlanPort.key, ConfigurationSettings.xdp.key,
        ConfigurationSettings.copiesDSCP.key,
        ConfigurationSettings.underlayMemif.key, ConfigurationSettings.underlayDPDK.key,
        ConfigurationSettings.underlayAddress.key,
        ConfigurationSettings.underlayMAC.key, ConfigurationSettings.underlayMTU.key,
      ]),
    ConfigurationTable(
      name: "dpdk", isRepeated: false,
      meaning: "How DPDK is started, if the underlay or a port names a device of it.",
      keys: [
        ConfigurationSettings.hugePages.key, ConfigurationSettings.dpdkMemory.key,
        ConfigurationSettings.dpdkZeroCopy.key,
      ]),
    ConfigurationTable(
      name: "workers", isRepeated: false, meaning: "The threads that move frames.",
      keys: [
        ConfigurationSettings.cores.key, ConfigurationSettings.idle.key,
        ConfigurationSettings.frames.key,
      ]),
    ConfigurationTable(
      name: "overlay", isRepeated: false, meaning: "The network between containers.",
      keys: [ConfigurationSettings.mtu.key]),
    ConfigurationTable(
      name: "api", isRepeated: false, meaning: "How `weft` reaches this daemon.",
      keys: [ConfigurationSettings.socket.key, ConfigurationSettings.apiAddress.key]),
    ConfigurationTable(
      name: "attachments", isRepeated: false, meaning: "What happens to containers' interfaces.",
      keys: [
        ConfigurationSettings.onStop.key, ConfigurationSettings.leaseSeconds.key,
        ConfigurationSettings.attachmentsXDP.key,
      ]),
    ConfigurationTable(
      name: "store", isRepeated: false, meaning: "What is kept on the disk.",
      keys: [ConfigurationSettings.storePath.key]),
    ConfigurationTable(
      name: "mesh", isRepeated: false, isSwitch: true,
      meaning: "How hosts find each other: with this section, even an empty one, this host is a "
        + "peer of a mesh that speaks Weave Net's protocol; without it there is no mesh.",
      keys: [
        ConfigurationSettings.meshName.key, ConfigurationSettings.nickname.key,
        ConfigurationSettings.meshPort.key, ConfigurationSettings.listen.key,
        ConfigurationSettings.peers.key, ConfigurationSettings.passwordFile.key,
        ConfigurationSettings.acceptedPasswordFiles.key, ConfigurationSettings.cipher.key,
        ConfigurationSettings.rekeySeconds.key,
        ConfigurationSettings.discovery.key, ConfigurationSettings.connectionLimit.key,
        ConfigurationSettings.trustedSubnets.key,
      ]),
    ConfigurationTable(
      name: "ipam", isRepeated: false,
      meaning: "The addresses that containers get by themselves, with a mesh.",
      keys: [
        ConfigurationSettings.range.key, ConfigurationSettings.defaultSubnet.key,
        ConfigurationSettings.hostCount.key, ConfigurationSettings.ringSeed.key,
        ConfigurationSettings.isObserver.key, ConfigurationSettings.takeoverHours.key,
        ConfigurationSettings.ipv6Prefix.key,
      ]),
    ConfigurationTable(
      name: "dns", isRepeated: false,
      meaning: "The names by which containers find each other, with a mesh.",
      keys: [
        ConfigurationSettings.domain.key, ConfigurationSettings.nameAddresses.key,
        ConfigurationSettings.namePort.key, ConfigurationSettings.timeToLive.key,
        ConfigurationSettings.resolverFile.key,
      ]),
    ConfigurationTable(
      name: "docker", isRepeated: false, isSwitch: true,
      meaning: "With this section, even an empty one, Docker has the network driver `weft` and the "
        + "address driver `weft`, and its containers have names and can be attached.",
      keys: [
        ConfigurationSettings.pluginSocket.key, ConfigurationSettings.engineSocket.key,
        ConfigurationSettings.dockerSettings.key, ConfigurationSettings.hasProxy.key,
        ConfigurationSettings.attachesAll.key, ConfigurationSettings.setsResolver.key,
      ]),
    ConfigurationTable(
      name: "firewall", isRepeated: false, meaning: "The host's packet filter.",
      keys: [ConfigurationSettings.hasFirewall.key, ConfigurationSettings.keepsSource.key]),
    ConfigurationTable(
      name: "isolation", isRepeated: false,
      meaning: "Containers that are kept to their own addresses and subnets.",
      keys: [
        ConfigurationSettings.isolationScope.key, ConfigurationSettings.isolatedSubnets.key,
        ConfigurationSettings.ipv6Prefixes.key, ConfigurationSettings.otherEtherTypes.key,
        ConfigurationSettings.etherTypes.key,
      ]),
    ConfigurationTable(
      name: "metrics", isRepeated: false, isSwitch: true,
      meaning: "With this section, even an empty one, metrics and status can be read by TCP.",
      keys: [ConfigurationSettings.metricsAddress.key]),
    ConfigurationTable(
      name: "flows", isRepeated: false,
      meaning: "The connections of this host, as `weft flows` shows them.",
      keys: [
        ConfigurationSettings.recordsFlows.key, ConfigurationSettings.flowFile.key,
        ConfigurationSettings.flowFileMebibytes.key, ConfigurationSettings.keptFlowFiles.key,
      ]),
    ConfigurationTable(
      name: "ui", isRepeated: false, isSwitch: true,
      meaning: "With this section, even an empty one, a live page is served; `weft ui` says where.",
      keys: [ConfigurationSettings.pageAddress.key]),
    ConfigurationTable(
      name: "vtep", isRepeated: true,
      meaning: "A VXLAN endpoint (RFC 7348) to exchange frames with; one section for each.",
      keys: [
        ConfigurationSettings.address.key, ConfigurationSettings.vni.key,
        ConfigurationSettings.port.key,
      ]),
    ConfigurationTable(
      name: "port", isRepeated: true,
      meaning: "A port that is attached at the start and follows each reload, as by `weft attach`: "
        + "a veth into a network namespace, a memif socket, or a device of DPDK; one section for "
        + "each.",
      keys: ConfigurationSettings.portKeys),
    ConfigurationTable(
      name: "fault", isRepeated: true,
      meaning: "A port whose incoming frames are made bad on purpose, to see what happens then; "
        + "for tests, never for a network that is needed.",
      keys: [
        ConfigurationSettings.faultInterface.key, ConfigurationSettings.seed.key,
        ConfigurationSettings.loss.key, ConfigurationSettings.duplication.key,
        ConfigurationSettings.reordering.key, ConfigurationSettings.corruption.key,
        ConfigurationSettings.truncation.key,
      ]),
  ]
}

/// The kernel's rules for an interface's name.
func interfaceProblem(_ name: String) -> String? {
  if name.isEmpty { return "is empty" }
  if name.utf8.count > 127 { return "is \(name.utf8.count) bytes long" }
  if [".", "..", "all", "default"].contains(name) || name.contains("%") {
    return "is not a name the kernel allows"
  }
  // The kernel would allow these, but nobody means them.
  if let found = name.unicodeScalars.lazy.compactMap(Lookalike.init).first {
    return "holds the character \(found.name)"
  }
  let isPlain = name.utf8.allSatisfy { byte in
    byte > UInt8(ascii: " ") && byte != 127 && byte != UInt8(ascii: "/")
      && byte != UInt8(ascii: ":")
  }
  return isPlain ? nil : "holds a blank, a control character, a slash or a colon"
}

/// A unix socket's path has 108 bytes in the kernel's interface, with a NUL at its end.
func socketProblem(_ path: String) -> String? {
  if !path.hasPrefix("/") { return "is not an absolute path" }
  if path.utf8.count > 90 { return "is \(path.utf8.count) bytes long" }
  if path.hasSuffix("/") { return "names a folder" }
  let isPlain = path.unicodeScalars.allSatisfy { $0.value >= 32 && $0.value != 127 }
  return isPlain ? nil : "holds a control character"
}

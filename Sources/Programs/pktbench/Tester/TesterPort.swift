// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import CLaboratory
import CLinux
import ControlClient
import Foundation
import HostNetwork
import Inet
import Reports
import TOML

/// Which port `send`, `sink` and `reflect` take, and who they are on it.
struct TesterPortOptions: ParsableArguments {
  @Argument(help: ArgumentHelp("An interface to take over with AF_XDP.", valueName: "interface"))
  var interface: String?

  @Option(
    help: ArgumentHelp(
      "Use a DPDK device, like 0000:01:00.0; needs weft-dpdk.", valueName: "device"))
  var dpdk: String?

  @Flag(help: "Use a new memif port on the running weftd, with an overlay address.")
  var attach: Bool = false

  @Option(help: ArgumentHelp("Use the memif server at this socket.", valueName: "socket"))
  var memif: String?

  @Option(
    help: ArgumentHelp(
      "With --attach: weftd's socket (default: WEFT_SOCKET, or the standard path).",
      valueName: "path"))
  var socket: String?

  @Option(
    help: ArgumentHelp(
      "The local IP address (default: the port's, or 198.18.0.1 for a sender and 198.18.0.2 for a "
        + "receiver). With --attach, include the prefix length.", valueName: "address"))
  var address: String?

  @Option(help: ArgumentHelp("The local MAC address (default: the port's).", valueName: "mac"))
  var mac: String?

  @Flag(help: "Do not ask before taking over an interface that is in use.")
  var yes: Bool = false

  /// What the help of all three says about ports.
  static let help: String = """
    PORTS
      The host receives no traffic on an interface while pktbench uses it. The interface is \
    restored on exit, even after kill -9. pktbench asks before taking an interface that has an \
    address or belongs to a bridge, bond or VLAN, and refuses one that carries an SSH session or \
    this terminal. It polls on one core; select the core with taskset.
    """

  func validate() throws {
    guard [interface != nil, dpdk != nil, attach, memif != nil].count(where: \.self) == 1 else {
      throw ValidationError("Give one port: an interface, --dpdk, --attach or --memif.")
    }
    guard socket == nil || attach else { throw ValidationError("--socket needs --attach.") }
    _ = (try ownAddress(), try option("--mac", mac: mac), try device())
    guard let address, attach, IPv4Prefix(address) == nil else { return }
    throw ValidationError("--address: \(address) has no prefix length; accepted: 10.32.0.5/12")
  }

  fileprivate func ownAddress() throws -> IPv4Address? {
    try address.flatMap { IPv4Prefix($0)?.address } ?? option("--address", address: address)
  }

  fileprivate func device() throws -> DPDKDevice? {
    guard let dpdk else { return nil }
    do throws(DPDKDevice.ParseError) { return try DPDKDevice(dpdk) } catch {
      throw ValidationError("--dpdk: it \(error.problem); accepted: \(DPDKDevice.accepted)")
    }
  }
}

/// The value of an option that is a host's address.
func option(_ name: String, address text: String?) throws -> IPv4Address? {
  guard let text else { return nil }
  if let address = IPv4Address(text), address.isUnicast { return address }
  throw ValidationError(
    "\(name): \(SafeQuoting.text(text)) is not a host address; accepted: 198.18.0.2")
}

/// The value of an option that is a station's MAC address.
func option(_ name: String, mac text: String?) throws -> MACAddress? {
  guard let text else { return nil }
  if let mac = MACAddress(text), mac.isStation { return mac }
  throw ValidationError(
    "\(name): \(SafeQuoting.text(text)) is not a unicast MAC address; accepted: 02:00:00:00:00:0a")
}

/// A port that was taken, and what is known of it.
struct TesterPort {
  let tester: TrafficTester
  let mac: MACAddress
  let address: IPv4Address
  /// Bytes of the longest frame without a tag.
  private(set) var lengthMax: Int = 1514
  /// Nil unless it is the kernel's.
  private(set) var interface: InterfaceIndex?
  /// Nil unless it was attached to one.
  private(set) var daemon: ControlClient?

  /// Addresses for benchmarks (RFC 2544, C.2.2).
  static let defaultSender = IPv4Address(bits: 0xC612_0001)
  static let defaultReceiver = IPv4Address(bits: 0xC612_0002)

  /// Takes it, and waits for its link; `usual` is its address if it has none.
  init(_ options: TesterPortOptions, usual: IPv4Address, in run: ScenarioRun) throws {
    var found: (mac: MACAddress?, address: IPv4Address?) = (nil, nil)
    let wished: MACAddress? = try option("--mac", mac: options.mac)
    if let name = options.interface {
      let survey: InterfaceUsage = try Self.permit(name, isConfirmed: options.yes)
      let queueCount: Int = try SystemInfo().queueCount(of: name) ?? 1
      tester = try TrafficTester(.xdp(interface: survey.link.name, queueCount: queueCount))
      (found, interface) = ((survey.link.mac, survey.address), survey.link.index)
      lengthMax = min(lengthMax, survey.link.mtu + 14)
      if let wished, !tester_admit_mac(survey.link.index.rawValue, wished.bits) {
        throw ScenarioError(.unavailable, "--mac: \(name) takes no further address; leave it out")
      }
    } else if let device = try options.device() {
      // Drivers such as net_af_packet and net_af_xdp work on an interface of the kernel.
      for argument in device.arguments
      where argument.key.contains("iface") || argument.key == "remote" {
        guard try SystemInfo().links.contains(where: { $0.isNamed(argument.value) }) else {
          continue
        }
        let survey: InterfaceUsage = try Self.permit(argument.value, isConfirmed: options.yes)
        found.mac = survey.link.mac
      }
      ScenarioRunner.logError("taking \(device.name) over by DPDK")
      tester = try TrafficTester(.dpdk(name: device.name, arguments: "\(device)"))
    } else if let socket = options.memif {
      guard socket.hasPrefix("@") || FileManager.default.fileExists(atPath: socket) else {
        throw ScenarioError(.unavailable, "--memif: there is no \(socket); start its server first")
      }
      tester = try TrafficTester(.memif(socket: socket))
    } else {
      let client = ControlClient(
        socketPath: options.socket ?? ProcessInfo.processInfo.environment["WEFT_SOCKET"]
          ?? ControlClient.defaultSocketPath)
      let report: AttachmentReport
      (tester, report) = try Self.attach(to: client, options, mac: wished, in: run)
      (found, daemon) = ((report.mac, report.addresses.first?.address), client)
      lengthMax = min(lengthMax, (report.memif?.mtu ?? 1500) + 14)
    }
    mac =
      wished ?? found.mac ?? tester.portMAC
      ?? MACAddress(bits: 0x0200_0000_0000 | .random(in: 1..<1 << 40))
    address = try options.ownAddress() ?? found.address ?? usual
    tester.setIdentity(mac, address)
    try awaitLink(in: run)
  }

  /// The port and who we are on it, for people.
  var title: String {
    "\(daemon == nil ? tester.description : "a memif port of weftd"), as \(address) at \(mac)"
  }

  /// What the tester knows; throws if the port is no more.
  func read() throws(ScenarioError) -> tester_state {
    let state: tester_state = tester.read()
    guard state.is_gone else { return state }
    throw ScenarioError(.failed, "the port has gone: \(title)")
  }

  /// Says what is about to happen to an interface, and asks if the host has it in use.
  private static func permit(_ name: String, isConfirmed: Bool) throws -> InterfaceUsage {
    let survey = try InterfaceUsage(of: name)
    let name: String = survey.link.name
    guard survey.link.isUp else {
      throw ScenarioError(.unavailable, "\(name) is down; run: ip link set \(name) up")
    }
    guard survey.link.program == nil else {
      throw ScenarioError(
        .unavailable,
        "\(name) has an XDP program, as under weftd or another pktbench; end that, or see --attach")
    }
    if let use = survey.use, !isConfirmed {
      let warning: String = "\(name) \(use), and the host will get no frame from it meanwhile"
      guard isatty(STDIN_FILENO) == 1 else {
        throw ScenarioError(.usage, "\(warning); give --yes to take it over")
      }
      FileHandle.standardError.write(Data("pktbench: \(warning). Take it over? [y/N] ".utf8))
      // While the question is open nothing is to be undone.
      let before = signal(SIGINT, SIG_DFL)
      defer { signal(SIGINT, before) }
      guard ["y", "yes"].contains(readLine()?.lowercased()) else {
        throw ScenarioError(.interrupted, "\(name) was left alone")
      }
    }
    ScenarioRunner.logError("taking \(name) over: the host gets no frame from it until this ends")
    return survey
  }

  /// The port is in a namespace of this process, so weftd forgets it however the process ends.
  private static func attach(
    to client: ControlClient, _ options: TesterPortOptions, mac: MACAddress?, in run: ScenarioRun
  ) throws -> (TrafficTester, AttachmentReport) {
    let netns = try LabNamespace("port")
    // A capture has any addresses.
    var request = AttachRequest(
      netns: netns.path,
      addresses: options.address.flatMap(IPv4Prefix.init).map { [.address($0)] }
        ?? [], mac: mac, names: [], isolated: false)
    request.memif = MemifName.usual
    run.atEnd { _ = try? client.call(API.detach, DetachRequest(netns: netns.path)) }
    let report: AttachmentReport
    do { report = try client.call(API.attach, request) } catch {
      throw ScenarioError(.unavailable, "--attach: \(error)")
    }
    let own: NetworkNamespace = try NetworkNamespace.own()
    guard clinux_enter_network_namespace(netns.namespace.rawDescriptor) == 0 else {
      throw ScenarioError(.failed, "--attach: the port's network namespace cannot be entered")
    }
    defer { _ = clinux_enter_network_namespace(own.rawDescriptor) }
    return (try TrafficTester(.memif(socket: MemifName.usual)), report)
  }

  /// A NIC takes seconds to come back after its rings were made anew.
  private func awaitLink(in run: ScenarioRun) throws {
    for turn in 0..<600 {
      if try read().is_up { return }
      if turn == 20 { run.report("waiting for the link") }
      try run.wait(seconds: 0.05)
    }
    throw ScenarioError(
      .unavailable, "the link stays down for 30 s: \(tester.description); check the link partner")
  }
}

// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import CLaboratory
import CLinux
import Foundation
import HostAPI
import HostNetwork
import Inet
import TOML
import Workloads

/// The port and local address options of `send`, `sink` and `reflect`.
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

  /// Help text shared by the three commands.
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

/// Parses an option's value as a unicast IPv4 address.
func option(_ name: String, address text: String?) throws -> IPv4Address? {
  guard let text else { return nil }
  if let address = IPv4Address(text), address.isUnicast { return address }
  throw ValidationError(
    "\(name): \(SafeQuoting.text(text)) is not a host address; accepted: 198.18.0.2")
}

/// Parses an option's value as a unicast MAC address.
func option(_ name: String, mac text: String?) throws -> MACAddress? {
  guard let text else { return nil }
  if let mac = MACAddress(text), mac.isStation { return mac }
  throw ValidationError(
    "\(name): \(SafeQuoting.text(text)) is not a unicast MAC address; accepted: 02:00:00:00:00:0a")
}

/// An open tester port with its addresses and MTU.
struct TesterPort {
  let tester: TrafficTester
  let mac: MACAddress
  let address: IPv4Address
  /// The maximum untagged frame length.
  private(set) var lengthMax: Int = 1514
  /// Set if the port is a kernel interface.
  private(set) var interface: InterfaceIndex?
  /// Set if the port was attached to a running weftd.
  private(set) var daemon: APIClient?

  /// Addresses for benchmarks (RFC 2544, C.2.2).
  static let defaultSender = IPv4Address(bits: 0xC612_0001)
  static let defaultReceiver = IPv4Address(bits: 0xC612_0002)

  /// Opens the port and waits for its link. `usual` is the fallback IP address.
  init(_ options: TesterPortOptions, usual: IPv4Address, in run: ScenarioRun) throws {
    var found: (mac: MACAddress?, address: IPv4Address?) = (nil, nil)
    let wished: MACAddress? = try option("--mac", mac: options.mac)
    if let name = options.interface {
      let survey: InterfaceTakeoverCheck = try Self.permit(name, isConfirmed: options.yes)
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
        let survey: InterfaceTakeoverCheck = try Self.permit(
          argument.value, isConfirmed: options.yes)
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
      let client = APIClient.running(at: options.socket)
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

  /// A description of the port and its addresses.
  var title: String {
    "\(daemon == nil ? tester.description : "a memif port of weftd"), as \(address) at \(mac)"
  }

  /// Returns the tester's state. Throws if the port has disappeared.
  func read() throws(ScenarioError) -> tester_state {
    let state: tester_state = tester.read()
    guard state.is_gone else { return state }
    throw ScenarioError(.failed, "the port has gone: \(title)")
  }

  /// Warns about taking over an interface, and asks for confirmation if the host uses it.
  private static func permit(_ name: String, isConfirmed: Bool) throws -> InterfaceTakeoverCheck {
    let survey = try InterfaceTakeoverCheck(of: name)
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
      // Nothing needs cleanup yet, so let ^C exit at the prompt.
      let before = signal(SIGINT, SIG_DFL)
      defer { signal(SIGINT, before) }
      guard ["y", "yes"].contains(readLine()?.lowercased()) else {
        throw ScenarioError(.interrupted, "\(name) was left alone")
      }
    }
    ScenarioRunner.logError("taking \(name) over: the host gets no frame from it until this ends")
    return survey
  }

  /// Attaches a memif port in an anonymous namespace, so weftd removes it even if this process
  /// crashes.
  private static func attach(
    to client: APIClient, _ options: TesterPortOptions, mac: MACAddress?, in run: ScenarioRun
  ) throws -> (TrafficTester, AttachmentReport) {
    let netns = try LabNamespace("port")
    // Disable isolation, since replayed frames can have any address.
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

  /// Waits up to 30 s for the link, which can take seconds to recover after ring reconfiguration.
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

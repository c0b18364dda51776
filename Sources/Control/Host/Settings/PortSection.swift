// SPDX-License-Identifier: Apache-2.0

package import HostAPI
package import Inet
import TOML

package final class PortSchema: SectionSchema {
  package let header = SectionHeader(
    "port", .repeated,
    help: """
      A port to attach at start and to update on each reload, like `weft attach`: a veth into a \
      network namespace, a memif socket or a DPDK device; one section each.
      """)

  package let names: Setting<[String]?> = Setting(
    "name",
    .oneOrMore("a name like \"db\"", atMost: AttachRequest.nameCountMax) { name in
      let labels: [Substring] = name.split(separator: ".", omittingEmptySubsequences: false)
      let isName: Bool =
        name.utf8.count <= 253 && name.utf8.allSatisfy { 0x21...0x7E ~= $0 }
        && labels.dropLast(name.hasSuffix(".") ? 1 : 0).allSatisfy { 1...63 ~= $0.utf8.count }
      return isName ? .good(name) : .bad("is not a valid hostname")
    }, unset: "the name of the namespace",
    help: "The port's DNS name, with or without the domain. Ignored without `[mesh]`.")

  package let netns: Setting<String?> = Setting(
    "netns",
    .text("a name as `ip netns` has it, or an absolute path") { text in
      let isPlain: Bool = text.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F }
      guard isPlain, !text.isEmpty, text.hasPrefix("/") || !text.contains("/") else {
        return .bad("is neither a name nor an absolute path")
      }
      return .good(text.hasPrefix("/") ? text : "/run/netns/\(text)")
    }, unset: "none",
    help: """
      The network namespace; weftd waits until it exists. Optional for a memif socket file, and \
      not used for a DPDK device.
      """)

  package let memif: Setting<String?> = Setting(
    "memif", .memifSocket(MemifName.accepted, hasNamespace: true), unset: "none",
    help: "Makes this a memif port, whose client connects to the given socket.")

  package let dpdk: Setting<DPDKDevice?> = Setting(
    "dpdk", .device, unset: "none",
    help: "Makes this a DPDK port on the given device. Use vhost-user for virtual machines.")

  package let interface: Setting<String?> = Setting(
    "interface", .interfaceName("the name of an interface, 1 to 15 bytes"),
    unset: "ethwe, memif0 for memif, or vlan and the VLAN ID",
    help: "The interface name in the namespace.")

  package let addresses: Setting<[AddressArgument]> = Setting(
    "address",
    .oneOrMore(
      "an address like \"10.32.0.5/12\", \"net:10.40.0.0/24\" or \"net:default\"",
      atMost: AttachRequest.addressCountMax
    ) { .parsed(AddressArgument($0), or: "is not an address with a length") },
    default: [], shownAs: "an address from `ipam.default_subnet`",
    help: "A static address, or a subnet to allocate from. Allocation needs `[mesh]`.")

  package let mac: Setting<MACAddress?> = Setting(
    "mac", .unicastMAC, unset: "random; for memif and DPDK, stable across restarts",
    help: "The MAC address, which a memif client or virtual machine must use as its source.")

  package let labels: Setting<[String: String]> = Setting(
    "labels", .labels, default: [:], shownAs: "none",
    help: "The labels that policies and services select the port by.")

  package let isolated: Setting<Bool?> = Setting(
    "isolated", .flag,
    unset: "true for an allocated address, else as `isolation.attachments` says",
    help: "Restricts the port to its own addresses and subnets.")

  package let gateway: Setting<IPv4Address?> = Setting(
    "gateway",
    .text("an IPv4 address like \"10.32.0.1\"") {
      .parsed(IPv4Address($0), or: "is not an IPv4 address")
    }, unset: "none",
    help: "The default gateway for a veth's namespace, if the namespace has no default route.")

  package let multicastRoute: Setting<Bool?> = Setting(
    "multicast_route", .flag, unset: "true on the overlay",
    help: "Routes the namespace's multicast traffic through this veth.")

  package let vlan: Setting<Int32?> = Setting(
    "vlan", .integer(1...4094, unit: "a VLAN"), unset: "none",
    help: "Attaches the veth to this VLAN instead of the overlay.")

  package let parent: Setting<String?> = Setting(
    "parent", .interfaceName("the name of an interface, 1 to 15 bytes"), unset: "none",
    help: "The host interface that carries the VLAN.")
}

extension SettingValueSyntax<[String: String]> {
  fileprivate static let labels: Self = SettingValueSyntax(
    name: "table of texts",
    accepted: "up to \(Labels.countMax) labels like { app = \"web\" } or [\"app=web\"]",
    shape: .either([.tableOfTexts, .list(of: .text, countMax: Labels.countMax)])
  ) { node in
    let written: [(prefix: String, value: TOMLNode)]
    switch node.content {
    case .table(let members):
      written = members.sorted { $0.key < $1.key }.map { ("\($0.key)=", $0.value) }
    case .array(let elements): written = elements.map { ("", $0) }
    default: return .bad("\(node.kind), not labels")
    }
    var words: [String] = []
    for (prefix, value) in written {
      guard case .text(let text) = value.content else {
        return .bad("\(value.kind), not a quoted string")
      }
      words.append(prefix + text)
    }
    do throws(RequestValidationError) { return .good(try Labels.read(words)) } catch {
      return .bad(error.message)
    }
  }
}

extension Configuration {
  /// Adds the ports that are valid and do not conflict with the underlay or an earlier port.
  mutating func addPorts(
    _ sections: [ConfigurationSection<PortSchema>], into issues: inout ConfigurationIssueCollector
  ) {
    // Maps each exclusive resource to the line of the port that uses it; 0 for the underlay.
    var taken: [String: Int] = [:]
    if let socket = self.underlay.memif { taken["the socket \(socket)"] = 0 }
    for claim in self.underlay.dpdk.flatMap(Self.claims) { taken[claim] = 0 }
    var devices: [DPDKDevice] = self.underlay.dpdk
    for section in sections {
      let request: AttachRequest = Self.request(of: section)
      do throws(RequestValidationError) {
        for claim in try Self.claims(of: request, hasMesh: hasMesh) {
          guard let first = taken.updateValue(section.storage.line ?? 0, forKey: claim) else {
            continue
          }
          throw RequestValidationError(
            "\(claim) is already there, in \(first > 0 ? sources.name(of: first) : "[underlay]")",
            accepted: "each interface, device, socket, address and MAC address once")
        }
        if let device = request.dpdk {
          devices.append(device)
          try Self.checkCount(of: devices)
        }
        ports.append(request)
      } catch {
        let field: String? = error.field.map { $0.hasPrefix("addresses") ? "address" : $0 }
        issues.add(
          line: field.flatMap { section.storage.nodes[$0]?.line } ?? section.storage.line,
          key: field.map { "port.\($0)" } ?? "port", error.message, accepted: error.accepted)
      }
    }
  }

  private static func request(of section: ConfigurationSection<PortSchema>) -> AttachRequest {
    var request = AttachRequest()
    request.names = section.names
    request.netns = section.netns
    request.memif = section.memif
    request.dpdk = section.dpdk
    request.interface = section.interface
    request.addresses = section.addresses
    request.mac = section.mac
    request.labels = section.labels
    request.isolated = section.isolated
    request.gateway = section.gateway
    request.multicastRoute = section.multicastRoute
    request.vlan = section.vlan
    request.parent = section.parent
    return request
  }

  /// Returns descriptions of the resources that the port needs exclusively. Throws if the request
  /// is invalid.
  private static func claims(
    of request: AttachRequest, hasMesh: Bool
  ) throws(RequestValidationError) -> [String] {
    guard request.netns != nil || request.memif != nil || request.dpdk != nil else {
      throw RequestValidationError(
        "has no location", accepted: "netns, memif, both of them, or dpdk")
    }
    let valid: AttachRequest.Validated = try request.validated()
    guard hasMesh || valid.subnets.isEmpty else {
      throw RequestValidationError(
        "address allocation needs a [mesh] section", field: "address",
        accepted: "an address like \"10.32.0.5/12\"")
    }
    guard valid.memif == nil || valid.gateway == nil && request.multicastRoute == nil else {
      throw RequestValidationError(
        "a memif client has its own routes", field: "memif",
        accepted: "neither gateway nor multicast_route beside it")
    }
    guard valid.dpdk == nil || valid.gateway == nil && request.multicastRoute == nil else {
      throw RequestValidationError(
        "the host behind a device has its own routes", field: "dpdk",
        accepted: "neither gateway nor multicast_route beside it")
    }
    let network: String = valid.vlan.map { " on \($0)" } ?? ""
    var claims: [String] = valid.addresses.map { "\($0.address)\(network)" }
    if let mac = valid.mac { claims.append("\(mac)\(network)") }
    if let device = valid.dpdk { return claims + Self.claims(of: device) }
    if let memif = valid.memif {
      let place: String = memif.utf8.starts(with: "@".utf8) ? " of \(valid.namespace)" : ""
      claims.append("the socket \(memif)\(place)")
    }
    let interface: String = valid.interface ?? APIDefaults.interfaceName
    return claims + ["\(interface) of \(valid.namespace)"]
  }

  private static func claims(of device: DPDKDevice) -> [String] {
    ["the device \(device.name)"] + (device.vhostPath.map { ["the socket \($0)"] } ?? [])
  }

  /// Throws if the last of the devices is beyond the limit for its kind.
  private static func checkCount(of devices: [DPDKDevice]) throws(RequestValidationError) {
    let isGuest: Bool = devices.last?.isVhost == true
    let count: Int = devices.count { $0.isVhost == isGuest }
    let limit: Int = isGuest ? DPDKDevice.guestCountMax : DPDKDevice.countMax
    guard count > limit else { return }
    throw RequestValidationError(
      "is \(isGuest ? "vhost-user port" : "device") number \(count) of DPDK", field: "dpdk",
      accepted: "\(limit) with the underlay's; memif has no such limit")
  }
}

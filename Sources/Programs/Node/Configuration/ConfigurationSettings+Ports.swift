// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import Reports

/// The keys of `[[port]]`.
extension ConfigurationSettings {
  /// All of them, in the order of the reference.
  static let portKeys: [ConfigurationKey] = [
    portNames.key, portNamespace.key, portMemif.key, portDPDK.key, portInterface.key,
    portAddresses.key,
    portMAC.key, portLabels.key, portIsolated.key, portGateway.key, portMulticast.key, portVLAN.key,
    portParent.key,
  ]

  static let portNames: ConfigurationSetting<[String]?> = oneOrMore(
    ofPort("name", "Its name in DNS, with or without the domain; without a mesh it has none."),
    default: "that of its namespace", atMost: AttachRequest.nameCountMax,
    accepted: "a name like \"db\""
  ) { name in
    let labels: [Substring] = name.split(separator: ".", omittingEmptySubsequences: false)
    let isName: Bool =
      name.utf8.count <= 253 && name.utf8.allSatisfy { 0x21...0x7E ~= $0 }
      && labels.dropLast(name.hasSuffix(".") ? 1 : 0).allSatisfy { 1...63 ~= $0.utf8.count }
    return isName ? .good(name) : .bad("is not a host's name")
  }

  static let portNamespace: ConfigurationSetting<String?> = .optionalText(
    ofPort(
      "netns",
      "Its network namespace, which weftd waits for; a memif file needs none, a device has none."),
    default: "none", accepted: "a name as `ip netns` has it, or an absolute path"
  ) { text in
    let isPlain: Bool = text.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F }
    guard isPlain, !text.isEmpty, text.hasPrefix("/") || !text.contains("/") else {
      return .bad("is neither a name nor an absolute path")
    }
    return .good(text.hasPrefix("/") ? text : "/run/netns/\(text)")
  }

  static let portMemif: ConfigurationSetting<String?> = .optionalText(
    ofPort(
      "memif", "The socket at which its client connects, if it is a port of memif and no veth."),
    default: "none", accepted: MemifName.accepted
  ) { name in MemifName.problem(of: name, hasNamespace: true).map { .bad($0) } ?? .good(name) }

  static let portDPDK: ConfigurationSetting<DPDKDevice?> = device(
    ofPort("dpdk", "Its device, if it is one of DPDK and no veth; vhost-user is for guests."))

  static let portInterface: ConfigurationSetting<String?> = interfaceName(
    ofPort("interface", "Its interface's name in the namespace."),
    default: "ethwe, memif0 for memif, or vlan and the VLAN's number")

  static let portAddresses: ConfigurationSetting<[AddressArgument]?> = oneOrMore(
    ofPort("address", "Its address, or the subnet that it gets one of; a subnet needs a mesh."),
    default: "one of ipam.default_subnet", atMost: AttachRequest.addressCountMax,
    accepted: "an address like \"10.32.0.5/12\", \"net:10.40.0.0/24\" or \"net:default\""
  ) { text in AddressArgument(text).map { .good($0) } ?? .bad("is not an address with a length") }

  static let portMAC: ConfigurationSetting<MACAddress?> = station(
    ofPort("mac", "Its MAC address, which a client of memif or a guest has to send from."),
    default: "a random one; for memif and DPDK one that is the same at each start")

  static let portLabels: ConfigurationSetting<[String: String]> = ConfigurationSetting(
    key: ofPort("labels", "What policies and services choose it by.").key(
      type: "table of texts", fallback: "none",
      accepted: "up to \(Labels.countMax) labels like { app = \"web\" } or [\"app=web\"]"),
    fallback: [:]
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
        return .bad("\(value.kind), not text in quotes")
      }
      words.append(prefix + text)
    }
    do throws(RequestError) { return .good(try Labels.read(words)) } catch {
      return .bad(error.message)
    }
  }

  static let portIsolated: ConfigurationSetting<Bool?> = .optionalFlag(
    ofPort("isolated", "Whether it is kept to its own addresses and subnets."),
    default: "true if its address is found for it, else as isolation.attachments says")

  static let portGateway: ConfigurationSetting<IPv4Address?> = .optionalText(
    ofPort("gateway", "Where the default route of a veth's namespace leads, unless it has one."),
    default: "none", accepted: "an IPv4 address like \"10.32.0.1\""
  ) { text in IPv4Address(text).map { .good($0) } ?? .bad("is not an IPv4 address") }

  static let portMulticast: ConfigurationSetting<Bool?> = .optionalFlag(
    ofPort("multicast_route", "Whether a veth's namespace sends multicast by it."),
    default: "true on the overlay")

  static let portVLAN: ConfigurationSetting<Int?> = .optionalNumber(
    ofPort("vlan", "The VLAN that a veth is on instead of the overlay."), in: 1...4094,
    default: "none", unit: "a VLAN")

  static let portParent: ConfigurationSetting<String?> = interfaceName(
    ofPort("parent", "The host's interface that carries that VLAN."), default: "none")

  private static func ofPort(_ name: String, _ meaning: String) -> ConfigurationKeyName {
    ConfigurationKeyName(table: "port", name: name, takesEffect: .reload, meaning: meaning)
  }

  private static func interfaceName(
    _ name: ConfigurationKeyName, default fallback: String
  ) -> ConfigurationSetting<String?> {
    .optionalText(name, default: fallback, accepted: "the name of an interface, 1 to 15 bytes") {
      text in interfaceProblem(text).map { .bad($0) } ?? .good(text)
    }
  }

  /// A text, or a list of different ones.
  private static func oneOrMore<Element: Hashable & Sendable>(
    _ name: ConfigurationKeyName, default fallback: String, atMost limit: Int, accepted: String,
    parse: @escaping @Sendable (String) -> ConfigurationReading<Element>
  ) -> ConfigurationSetting<[Element]?> {
    let one: ConfigurationSetting<Element?> = .optionalText(
      name, default: fallback, accepted: accepted, parse: parse)
    let list: ConfigurationSetting<[Element]> = .distinctTexts(
      name, atMost: limit, accepted: accepted, parse: parse)
    return ConfigurationSetting(
      key: name.key(
        type: "text or list", fallback: fallback,
        accepted: "\(accepted), or a list of up to \(limit)"), fallback: .some(nil)
    ) { node in
      if case .array = node.content { return list.read(node).map { .some($0) } }
      return one.read(node).map { $0.map { [$0] } }
    }
  }
}

extension ConfigurationReader {
  /// What the `[[port]]` sections ask for, each checked alone and against those before it.
  mutating func ports(of sections: [Section], in rest: Configuration) -> [AttachRequest] {
    // What only one port can have, and the line of the one that has it; 0 for the underlay.
    var taken: [String: Int] = [:]
    if let socket = rest.underlay.memif { taken["the socket \(socket)"] = 0 }
    for claim in rest.underlay.dpdk.map(Self.claims) ?? [] { taken[claim] = 0 }
    var deviceCount: Int = rest.underlay.dpdk == nil ? 0 : 1
    return sections.compactMap { section in
      let count: Int = issues.found.count
      let request: AttachRequest = request(of: section)
      guard issues.found.count == count else { return nil }
      do throws(RequestError) {
        for claim in try Self.claims(of: request, hasMesh: rest.hasMesh) {
          guard let first = taken.updateValue(section.line ?? 0, forKey: claim) else { continue }
          throw RequestError(
            "\(claim) is already there\(first > 0 ? ", in line \(first)" : ", in [underlay]")",
            accepted: "each interface, device, socket, address and MAC address once")
        }
        deviceCount += request.dpdk == nil ? 0 : 1
        guard request.dpdk == nil || deviceCount <= DPDKDevice.countMax else {
          throw RequestError(
            "is device number \(deviceCount) of DPDK", field: "dpdk",
            accepted: "\(DPDKDevice.countMax) with the underlay's; memif has no such limit")
        }
        return request
      } catch {
        let field: String? = error.field.map { $0.hasPrefix("addresses") ? "address" : $0 }
        issues.add(
          line: field.flatMap { section.members[$0]?.line } ?? section.line,
          key: field.map { "port.\($0)" } ?? "port", error.message, accepted: error.accepted)
        return nil
      }
    }
  }

  private mutating func request(of section: Section) -> AttachRequest {
    typealias Settings = ConfigurationSettings
    var request: AttachRequest = AttachRequest()
    request.names = value(Settings.portNames, in: section) ?? nil
    request.netns = value(Settings.portNamespace, in: section) ?? nil
    request.memif = value(Settings.portMemif, in: section) ?? nil
    request.dpdk = value(Settings.portDPDK, in: section) ?? nil
    request.interface = value(Settings.portInterface, in: section) ?? nil
    request.addresses = (value(Settings.portAddresses, in: section) ?? nil) ?? []
    request.mac = value(Settings.portMAC, in: section) ?? nil
    request.labels = value(Settings.portLabels, in: section)
    request.isolated = value(Settings.portIsolated, in: section) ?? nil
    request.gateway = value(Settings.portGateway, in: section) ?? nil
    request.multicastRoute = value(Settings.portMulticast, in: section) ?? nil
    request.vlan = (value(Settings.portVLAN, in: section) ?? nil).map { Int32($0) }
    request.parent = value(Settings.portParent, in: section) ?? nil
    return request
  }

  /// What no other port may have, in words; throws if the request cannot be served.
  private static func claims(
    of request: AttachRequest, hasMesh: Bool
  ) throws(RequestError) -> [String] {
    guard request.netns != nil || request.memif != nil || request.dpdk != nil else {
      throw RequestError(
        "says nothing of where it is", accepted: "netns, memif, both of them, or dpdk")
    }
    let valid: AttachRequest.Validated = try request.validated()
    guard hasMesh || valid.subnets.isEmpty else {
      throw RequestError(
        "no address is given out without a [mesh] section", field: "address",
        accepted: "an address like \"10.32.0.5/12\"")
    }
    guard valid.memif == nil || valid.gateway == nil && request.multicastRoute == nil else {
      throw RequestError(
        "the client of a memif port has its own routes", field: "memif",
        accepted: "neither gateway nor multicast_route beside it")
    }
    guard valid.dpdk == nil || valid.gateway == nil && request.multicastRoute == nil else {
      throw RequestError(
        "who is behind a device has its own routes", field: "dpdk",
        accepted: "neither gateway nor multicast_route beside it")
    }
    let network: String = valid.vlan.map { " on \($0)" } ?? ""
    var claims: [String] = valid.addresses.map { "\($0.address)\(network)" }
    if let mac = valid.mac { claims.append("\(mac)\(network)") }
    if let device = valid.dpdk { return claims + Self.claims(of: device) }
    if let memif = valid.memif {
      let place: String = MemifSocket.isAbstract(memif) ? " of \(valid.namespace)" : ""
      claims.append("the socket \(memif)\(place)")
    }
    let interface: String = valid.interface ?? AttachSpecification.usualInterfaceName
    return claims + ["\(interface) of \(valid.namespace)"]
  }

  private static func claims(of device: DPDKDevice) -> [String] {
    let socket: String? = device.isVhost ? device["iface"] : nil
    return ["the device \(device.name)"] + (socket.map { ["the socket \($0)"] } ?? [])
  }
}

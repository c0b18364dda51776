// SPDX-License-Identifier: Apache-2.0

import DNS
import IPAMAPI
import Inet
import ServiceAPI
import TOML

/// A section whose keys are the flags of a command.
protocol DeclarationSchema: SectionSchema {
  var hosts: Setting<[HostPattern]> { get }
}

final class NetworkSchema: DeclarationSchema {
  let header = SectionHeader(
    "network", .repeated,
    help: "A named network. This and the next five sections are [declarations](declarations.md).")

  let name: Setting<String?> = Setting(
    required: "name", .text(NetworkRequest.accepted("name"), parse: parseNetworkName),
    help: "The network's name in the cluster.")
  let subnet: Setting<IPv4Prefix?> = Setting(
    "subnet",
    .text("a subnet like \"10.40.0.0/22\"") { text in
      guard let subnet = IPv4Prefix(text) else { return .bad("is not a subnet") }
      return AddressArgument.problem(ofSubnet: subnet).map { .bad($0) } ?? .good(subnet)
    }, unset: "the cluster chooses", help: "The network's addresses.")
  let hosts: Setting<[HostPattern]> = hostsSetting
}

final class ServiceSchema: DeclarationSchema {
  let header = SectionHeader(
    "service", .repeated, help: "A load-balanced service, as by `weft service create`.")

  let name: Setting<String?> = serviceNameSetting
  let port: Setting<[PortMapping]?> = Setting(
    required: "port", ports("a port like 80, \"80:8080\", \"53/udp\" or \"7000-7099\""),
    help: "The service's ports, each with the replicas' port if that differs.")
  let replica: Setting<[ReplicaSelector]?> = Setting(
    "replica",
    .oneOrMore(
      "a name, labels like \"app=web\" or an address, with a weight like \"web@3\"", atMost: 63
    ) {
      .parsed(ReplicaSelector(rawValue: $0), or: "is not a selector")
    }, unset: "the service's name", help: "Selects the replicas.")
  let address: Setting<AddressArgument?> = Setting(
    "address", .text(acceptedAddress, parse: parseAddress), unset: "one of the default subnet",
    help: "The virtual IP, which must be in the replicas' subnet.")
  let network: Setting<String?> = Setting(
    "network", .text(acceptedNetwork, parse: parseNetworkName), unset: "none",
    help: "Takes the virtual IP from a named network, in place of `address`.")
  let publish: Setting<[PortMapping]?> = Setting(
    "publish", ports("a host's port and the service's, like \"8080:80\" or \"wg0:8080:80\""),
    unset: "none", help: "The ports that the cluster's hosts open, whatever `hosts` says.")
  let options: [any AnySetting] = BalancedService.options.map(\.setting)
  let hosts: Setting<[HostPattern]> = hostsSetting
}

extension ServiceOption {
  fileprivate var setting: any AnySetting {
    switch syntax {
    case .flag: return Setting(name, .flag, default: false, help: help)
    case .number(let range, let unit):
      return Setting(name, .integer(range, unit: unit), default: Int(defaultValue) ?? 0, help: help)
    case .choice(let words):
      return Setting(name, .choice(of: words.map { ($0, $0) }), default: defaultValue, help: help)
    case .text(let forms, let noun):
      let text = SettingValueSyntax<String>.text(listed(forms.map { SafeQuoting.text($0) }, "or")) {
        var service = BalancedService(name: "")
        return self.set(&service, $0) ? .good($0) : .bad("is not \(noun)")
      }
      return Setting(name, text, default: defaultValue, help: help)
    }
  }
}

final class ExportSchema: DeclarationSchema {
  let header = SectionHeader(
    "export", .repeated,
    help: "A port of this host that leads into the overlay, as by `weft service export`.")

  let name: Setting<String?> = serviceNameSetting
  let target: Setting<PortForwardDestination?> = Setting(
    required: "target",
    .text(PortForwardDestination.accepted) {
      .parsed(PortForwardDestination(rawValue: $0), or: "is not a target")
    }, help: "The container or service to forward to.")
  let port: Setting<ExportedPort?> = Setting(
    "port",
    SettingValueSyntax<ExportedPort>.text("a port like 2211, \"wg0:2211\" or \"10.8.0.1:2211\"") {
      .parsed(ExportedPort($0), or: "is not a port")
    }.acceptingNumbers, unset: "the target's port",
    help: "The port of this host, if wanted only at one interface or address.")
  let udp: Setting<Bool> = udpSetting
  let hosts: Setting<[HostPattern]> = hostsSetting
}

final class ImportSchema: DeclarationSchema {
  let header = SectionHeader(
    "import", .repeated,
    help: "An external machine that containers reach by name, as by `weft service import`.")

  let name: Setting<String?> = serviceNameSetting
  let target: Setting<String?> = Setting(
    required: "target", .text(ImportRequest.accepted("target")) { .good($0) },
    help: "The machine. A name is looked up at each start and reload.")
  let network: Setting<[String]?> = Setting(
    "network",
    .oneOrMore("a network's name, a subnet or \"default\"", atMost: ImportRequest.networkCountMax) {
      ImportRequest.isNetwork($0) ? .good($0) : .bad("is not a network")
    },
    unset: "the default subnet; for one port, this host's subnets",
    help: "The networks that reach the machine.")
  let port: Setting<UInt16?> = Setting(
    "port",
    SettingValueSyntax<UInt16>.text("a port from 1 to 65535") {
      .parsed(UInt16($0), or: "is not a port")
    }.acceptingNumbers,
    unset: "the target's port", help: "The port that clients connect to.")
  let udp: Setting<Bool> = udpSetting
  let hosts: Setting<[HostPattern]> = hostsSetting
}

final class NameSchema: DeclarationSchema {
  let header = SectionHeader(
    "name", .repeated, help: "A DNS name for an external machine, as by `weft dns-add`.")

  let name: Setting<String?> = Setting(
    required: "name", .text(acceptedHostname, parse: parseHostname),
    help: "The name, which resolves on all hosts.")
  let address: Setting<[IPv4Address]?> = Setting(
    required: "address",
    .oneOrMore("an address like \"192.0.2.7\"", atMost: OverlayDNS.countMax) {
      .parsed(
        IPv4Address($0).flatMap { $0.isUnicast ? $0 : nil }, or: "is not a unicast IPv4 address")
    }, help: "What the name resolves to.")
  let hosts: Setting<[HostPattern]> = hostsSetting
}

final class ExposeSchema: DeclarationSchema {
  let header = SectionHeader(
    "expose", .repeated,
    help: "Addresses of this host on the overlay, which make it a gateway, as by `weft expose`.")

  let name: Setting<[String]?> = Setting(
    "name", .oneOrMore(acceptedHostname, atMost: 8, parse: parseHostname), unset: "none",
    help: "DNS names for the addresses.")
  let address: Setting<[AddressArgument]?> = Setting(
    "address", .oneOrMore(acceptedAddress, atMost: 8, parse: parseAddress),
    unset: "one of the default subnet, unless `network` is set", help: "The addresses.")
  let network: Setting<[String]?> = Setting(
    "network", .oneOrMore(acceptedNetwork, atMost: 8, parse: parseNetworkName), unset: "none",
    help: "Named networks in which to take an address.")
  let withoutMasquerade: Setting<Bool> = Setting(
    "without_masquerade", .flag, default: false,
    help: "Whether forwarded packets keep their source address.")
  let hosts: Setting<[HostPattern]> = hostsSetting
}

// MARK: - Shared keys and values

private let hostsSetting: Setting<[HostPattern]> = Setting(
  "hosts",
  SettingValueSyntax<[HostPattern]>.oneOrMore(
    "a nickname or a pattern like \"edge-*\"", atMost: 256
  ) {
    1...256 ~= $0.utf8.count && !$0.contains(where: { "?[]{}!,".contains($0) })
      ? .good(HostPattern($0)) : .bad("is not a nickname; the only wildcard is *")
  }, default: [.all], shownAs: "\"*\"", help: "The hosts that use this section.")

private let serviceNameSetting: Setting<String?> = Setting(
  required: "name",
  .text(PortForwardRequest.accepted("name")) {
    (try? PortForwardRequest.check(name: $0)) == nil ? .bad("is not a service name") : .good($0)
  }, help: "The name in `weft service ls`.")

private let udpSetting: Setting<Bool> = Setting(
  "udp", .flag, default: false, help: "Whether to forward UDP instead of TCP.")

private let acceptedAddress: String =
  "an address like \"10.32.9.1/12\" or a subnet like \"net:10.40.0.0/24\""
private let acceptedNetwork: String = "a name from `weft networks`"
private let acceptedHostname: String = "a name like \"db\", with or without the domain"

private func ports(_ accepted: String) -> SettingValueSyntax<[PortMapping]> {
  SettingValueSyntax<[PortMapping]>.oneOrMore(accepted, atMost: 64) {
    .parsed(PortMapping(rawValue: $0), or: "is not a port")
  }.acceptingNumbers
}

private func parseNetworkName(_ text: String) -> SettingParseResult<String> {
  NetworkRequest.isName(text) ? .good(text) : .bad("is not a network name")
}

private func parseHostname(_ text: String) -> SettingParseResult<String> {
  let isPlain: Bool = text.allSatisfy {
    $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0))
  }
  return isPlain && DomainName(text)?.labels.isEmpty == false
    ? .good(text.lowercased()) : .bad("is not a DNS name")
}

private func parseAddress(_ text: String) -> SettingParseResult<AddressArgument> {
  guard let argument = AddressArgument(text) else {
    return .bad("is not an address with a prefix length")
  }
  do { _ = try AddressListValidator.sorted([argument]) } catch {
    return .bad("is unusable: \(error.message)")
  }
  return .good(argument)
}

extension SettingValueSyntax {
  /// Reads `80` as `"80"`, also within a list.
  fileprivate var acceptingNumbers: Self {
    Self(name: "number or \(name)", accepted: accepted, shape: shape.withPortNumbers) {
      parse($0.withNumbersAsText)
    }
  }
}

extension ValueShape {
  fileprivate var withPortNumbers: ValueShape {
    switch self {
    case .text: .either([.text, .integer(1...65535)])
    case .list(let element, let countMax): .list(of: element.withPortNumbers, countMax: countMax)
    case .either(let shapes): .either(shapes.map { $0.withPortNumbers })
    default: self
    }
  }
}

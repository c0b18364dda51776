// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `POST /attachments`, which gives a container an overlay interface and addresses.
package struct AttachRequest: StrictRequest, Hashable {
  /// The path of the container's network namespace. Mutually exclusive with `pid`.
  package var netns: String?
  /// A process in the container's network namespace. Mutually exclusive with `netns`.
  package var pid: Int32?
  /// Static addresses or subnets to allocate from. Empty means one address from the default subnet.
  package var addresses: [AddressArgument]
  /// The container's MAC address; nil to generate one.
  package var mac: MACAddress?
  /// The interface name in the container; nil for the default.
  package var interface: String?
  /// The timeout for address allocation, which may depend on other peers; nil for the default.
  package var waitSeconds: Int32?
  /// DNS names, with or without the domain. Defaults to the network namespace's name, if any.
  package var names: [String]?
  /// How to forward external DNS queries. Nil keeps the current setting, initially the host's
  /// servers.
  package var resolver: ResolverOptions?
  /// Labels to add, for policy and service selectors.
  package var labels: [String: String]?
  /// The Kubernetes pod, as `namespace/name`.
  package var pod: String?
  /// The default gateway; nil adds no default route.
  package var gateway: IPv4Address?
  /// Whether to restrict the container to its own addresses and subnets. Nil means true for
  /// allocated addresses, and otherwise follows the configuration.
  package var isolated: Bool?
  /// Whether to route multicast through this interface. Defaults to true on the overlay.
  package var multicastRoute: Bool?
  /// Host ports to forward to the container's first address; nil keeps the existing ones.
  package var ports: [PortBinding]?
  /// Rate limits for a new veth; nil means unlimited.
  package var bandwidth: Bandwidth?
  /// A VLAN ID to attach to instead of the overlay. VLANs support only static addresses.
  package var vlan: Int32?
  /// The host interface that carries the VLAN.
  package var parent: String?
  /// The socket of a memif port (see `MemifName`); nil for a veth. A file path needs no namespace.
  package var memif: String?
  /// The device of a DPDK port, which has no namespace. Set only by the configuration file.
  package var dpdk: DPDKDevice?
  /// The socket of a vhost-user port, which has no namespace.
  package var vhost: String?
  /// The arguments of the vhost-user port, as in `client=1,tso=0`.
  package var vhostOptions: String?

  /// Shorter than the API client's default timeout.
  package static let defaultWaitSeconds: Int32 = 20
  package static let waitSecondsMax: Int32 = 3600

  package static let nameCountMax: Int = OverlayDNS.countMax

  package static let addressCountMax = 8

  package init(
    netns: String? = nil, pid: Int32? = nil, addresses: [AddressArgument] = [],
    mac: MACAddress? = nil, interface: String? = nil, waitSeconds: Int32? = nil,
    names: [String]? = nil, gateway: IPv4Address? = nil, isolated: Bool? = nil,
    multicastRoute: Bool? = nil
  ) {
    self.netns = netns
    self.pid = pid
    self.addresses = addresses
    self.mac = mac
    self.interface = interface
    self.waitSeconds = waitSeconds
    self.names = names
    self.gateway = gateway
    self.isolated = isolated
    self.multicastRoute = multicastRoute
  }

  package static let fields = [
    (name: "netns", accepted: "an absolute path of at most 4096 bytes like /run/netns/c1"),
    (name: "pid", accepted: "the id of a running process, 1 to 2147483647"),
    (
      name: "addresses",
      accepted:
        "up to 8 host addresses with their prefix length like 10.32.0.1/12, or subnets to allocate "
        + "from, like net:10.40.0.0/24 or net:default"
    ),
    (name: "mac", accepted: "a unicast MAC address like 02:00:00:00:00:0a"),
    (
      name: "interface",
      accepted: "a name of 1 to 15 letters, digits and punctuation, without / : % and spaces"
    ),
    (name: "wait_seconds", accepted: "the seconds to wait for an address, 1 to \(waitSecondsMax)"),
    (
      name: "names",
      accepted: "up to \(nameCountMax) names like c1 or c1.weave.local, an empty list for none"
    ),
    (name: "resolver", accepted: "an object with the fields internal and servers"),
    (name: "labels", accepted: Labels.accepted),
    (name: "pod", accepted: "namespace/name, of at most 317 bytes"),
    (name: "gateway", accepted: "the address of a router like 10.32.0.1"),
    (name: "isolated", accepted: "true or false"),
    (name: "multicast_route", accepted: "true or false"),
    (name: "ports", accepted: PortBinding.accepted),
    (name: "bandwidth", accepted: Bandwidth.accepted),
    (name: "vlan", accepted: "a VLAN ID, 1 to 4094"),
    (name: "parent", accepted: "the VLAN's parent interface on the host, like eth1"),
    (name: "memif", accepted: MemifName.accepted),
    (name: "vhost", accepted: MemifName.acceptedPath),
    (
      name: "vhost_options",
      accepted: "client, tso, iommu-support and postcopy-support, each 0 or 1, like client=1,tso=0"
    ),
  ]

  private enum CodingKeys: String, CodingKey {
    case netns, pid, addresses, mac, interface, names, gateway, isolated, vlan, parent, ports
    case multicastRoute = "multicast_route"
    case waitSeconds = "wait_seconds"
    case labels, pod, memif, resolver, bandwidth, vhost
    case vhostOptions = "vhost_options"
  }

  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    netns = try container.decodeIfPresent(String.self, forKey: .netns)
    pid = try container.decodeNumber(Int32.self, forKey: .pid, of: Self.self)
    addresses = try container.decodeIfPresent([AddressArgument].self, forKey: .addresses) ?? []
    mac = try container.decodeIfPresent(MACAddress.self, forKey: .mac)
    interface = try container.decodeIfPresent(String.self, forKey: .interface)
    waitSeconds = try container.decodeNumber(Int32.self, forKey: .waitSeconds, of: Self.self)
    names = try container.decodeIfPresent([String].self, forKey: .names)
    resolver = try container.decodeIfPresent(ResolverOptions.self, forKey: .resolver)
    labels = try container.decodeIfPresent([String: String].self, forKey: .labels)
    pod = try container.decodeIfPresent(String.self, forKey: .pod)
    gateway = try container.decodeIfPresent(IPv4Address.self, forKey: .gateway)
    isolated = try container.decodeIfPresent(Bool.self, forKey: .isolated)
    multicastRoute = try container.decodeIfPresent(Bool.self, forKey: .multicastRoute)
    ports = try container.decodeIfPresent([PortBinding].self, forKey: .ports)
    bandwidth = try container.decodeIfPresent(Bandwidth.self, forKey: .bandwidth)
    vlan = try container.decodeNumber(Int32.self, forKey: .vlan, of: Self.self)
    parent = try container.decodeIfPresent(String.self, forKey: .parent)
    memif = try container.decodeIfPresent(String.self, forKey: .memif)
    vhost = try container.decodeIfPresent(String.self, forKey: .vhost)
    vhostOptions = try container.decodeIfPresent(String.self, forKey: .vhostOptions)
  }
}

extension AttachRequest {
  /// An attach request in which every value has been checked.
  package struct Validated: Equatable, Sendable {
    /// The target namespace, or the socket path of a standalone memif port.
    package let namespace: ContainerNamespace
    /// Distinct static host addresses; at most eight together with `subnets`.
    package var addresses: [IPv4Prefix]
    /// The subnets to allocate one address from each; nil is the default subnet.
    package let subnets: [IPv4Prefix?]
    /// A unicast MAC address, or nil to generate one.
    package let mac: MACAddress?
    /// A valid interface name, or nil for the default.
    package let interface: String?
    /// The timeout for address allocation.
    package let timeout: Duration
    /// DNS names as entered; nil to use the network namespace's name.
    package let names: [String]?
    /// The default gateway; nil adds no default route.
    package let gateway: IPv4Address?
    /// Whether to restrict the container to its own addresses and subnets; nil if unspecified.
    package var isIsolated: Bool?
    package var hasMulticastRoute: Bool = true
    /// The VLAN to attach to; nil for the overlay.
    package var vlan: VLAN?
    /// The socket of a memif port; nil for a veth.
    package var memif: String?
    package var dpdk: DPDKDevice?
    package var bandwidth: Bandwidth?
    /// Whether the request comes from a `[[port]]` section.
    package var isConfigured: Bool = false

    /// False for standalone memif ports and DPDK devices.
    package var hasNamespace: Bool { memif.map { namespace != .path($0) } ?? (dpdk == nil) }
  }

  /// Validates the request without consulting host state.
  package func validated() throws(RequestValidationError) -> Validated {
    let dpdk: DPDKDevice? = try validatedGuest() ?? dpdk
    let namespace = try validatedNamespace(of: dpdk)
    guard addresses.count <= Self.addressCountMax else {
      throw Self.invalid("addresses", "\(addresses.count) addresses are given")
    }
    let (typed, subnets) = try AddressListValidator.sorted(addresses)
    if let mac, !mac.isStation {
      throw Self.invalid("mac", "\(mac) is not a unicast MAC address")
    }
    if let interface, !InterfaceName.isValid(interface) {
      throw Self.invalid("interface", "invalid interface name")
    }
    let wait = waitSeconds ?? Self.defaultWaitSeconds
    guard 1...Self.waitSecondsMax ~= wait else {
      throw Self.invalid("wait_seconds", "a timeout of \(wait) seconds is out of range")
    }
    guard names?.count ?? 0 <= Self.nameCountMax else {
      throw Self.invalid("names", "\(names?.count ?? 0) names are given")
    }
    try resolver?.check()
    try Labels.check(labels ?? [:])
    if let pod, pod.utf8.count > 317 || !pod.contains("/") {
      throw Self.invalid("pod", "invalid pod name")
    }
    if let gateway, !gateway.isUnicast {
      throw Self.invalid("gateway", "\(gateway) is not a valid gateway address")
    }
    try PortBinding.check(ports ?? [])
    try bandwidth?.check()
    let isLimited: Bool = bandwidth != nil || labels?[Bandwidth.labelKey] != nil
    guard !isLimited || memif == nil && dpdk == nil else {
      throw RequestValidationError(
        "bandwidth limits need a veth", field: "bandwidth", accepted: "either memif or bandwidth")
    }
    let vlan = try validatedVLAN()
    return Validated(
      namespace: namespace, addresses: typed, subnets: vlan == nil ? subnets : [], mac: mac,
      interface: interface ?? vlan.map { "vlan\($0.number)" }
        ?? memif.map { _ in MemifName.defaultInterface } ?? dpdk.map { _ in "dpdk0" },
      timeout: .seconds(wait), names: names, gateway: gateway, isIsolated: isolated,
      hasMulticastRoute: multicastRoute ?? (vlan == nil), vlan: vlan, memif: memif, dpdk: dpdk,
      bandwidth: bandwidth)
  }

  /// Returns the device of the requested vhost-user port, if any.
  private func validatedGuest() throws(RequestValidationError) -> DPDKDevice? {
    guard let vhost else {
      guard vhostOptions != nil else { return nil }
      throw Self.invalid("vhost", "options are given without a vhost-user socket")
    }
    guard netns == nil, pid == nil, memif == nil, interface == nil, vlan == nil, parent == nil,
      gateway == nil, resolver == nil, bandwidth == nil
    else {
      throw RequestValidationError(
        "a guest is on the overlay, and configures its own interface", field: "vhost",
        accepted: "no namespace, memif, interface, VLAN, gateway, resolver or bandwidth beside it")
    }
    do {
      return try DPDKDevice(vhostSocket: vhost, options: vhostOptions ?? "")
    } catch {
      let isSocketValid: Bool = (try? DPDKDevice(vhostSocket: vhost, options: "")) != nil
      throw Self.invalid(
        isSocketValid ? "vhost_options" : "vhost", "the vhost-user port \(error.problem)")
    }
  }

  /// Returns the target namespace, or the path that identifies a standalone memif or DPDK port.
  private func validatedNamespace(
    of dpdk: DPDKDevice?
  ) throws(RequestValidationError) -> ContainerNamespace {
    if let dpdk {
      guard netns == nil, memif == nil, interface == nil, vlan == nil, parent == nil else {
        throw RequestValidationError(
          "a DPDK device is a standalone overlay port", field: "dpdk",
          accepted: "none of netns, memif, interface, vlan and parent beside it")
      }
      return .path(dpdk.path)
    }
    guard let memif else { return try ContainerNamespace(netns: netns, pid: pid, of: Self.self) }
    let hasNamespace = netns != nil || pid != nil
    if let problem = MemifName.problem(of: memif, hasNamespace: hasNamespace) {
      throw Self.invalid("memif", "the socket's name \(problem)")
    }
    guard vlan == nil, parent == nil else {
      throw RequestValidationError(
        "a memif port is on the overlay", field: "vlan", accepted: "either memif or a VLAN")
    }
    guard hasNamespace else { return .path(memif) }
    return try ContainerNamespace(netns: netns, pid: pid, of: Self.self)
  }

  /// Returns the requested VLAN, if any. Throws if it is combined with overlay-only options.
  package func validatedVLAN() throws(RequestValidationError) -> VLAN? {
    guard vlan != nil || parent != nil else { return nil }
    // Accept Docker's macvlan syntax (eth1.100), which may exceed the interface name limit.
    let joined = vlan == nil ? parent.flatMap { VLAN($0) } : nil
    guard let parent, InterfaceName.isValid(joined?.parent ?? parent) else {
      throw Self.invalid("parent", "the VLAN has no usable parent")
    }
    guard let found = vlan.map({ VLAN(Int($0), on: parent) }) ?? joined else {
      throw Self.invalid(
        "vlan", vlan.map { "there is no VLAN \($0)" } ?? "\(parent) is given without a VLAN")
    }
    guard addresses.allSatisfy({ if case .address = $0 { true } else { false } }) else {
      throw RequestValidationError(
        "Weft does not allocate VLAN addresses", field: "addresses",
        accepted: "one like 192.168.100.7/24, or none for a DHCP client")
    }
    guard names?.isEmpty ?? true, labels?.isEmpty ?? true, pod == nil, isolated != true else {
      throw RequestValidationError(
        "names, labels and isolation apply only to the overlay", accepted: "none of them for a VLAN"
      )
    }
    guard ports?.isEmpty ?? true else {
      throw RequestValidationError(
        "published ports apply only to the overlay", field: "ports", accepted: "none for a VLAN")
    }
    return found
  }
}

/// Interface name validation.
private enum InterfaceName {
  /// `IFNAMSIZ` minus the terminating NUL.
  static let lengthMax = 15

  /// Applies the kernel's rules, and also rejects `%` (a numbering template) and bytes outside
  /// printable ASCII.
  static func isValid(_ name: String) -> Bool {
    guard 1...lengthMax ~= name.utf8.count, name != ".", name != ".." else { return false }
    return name.utf8.allSatisfy { byte in
      (0x21...0x7E).contains(byte) && byte != UInt8(ascii: "/") && byte != UInt8(ascii: ":")
        && byte != UInt8(ascii: "%")
    }
  }
}

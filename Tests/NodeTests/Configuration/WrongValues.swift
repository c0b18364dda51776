// SPDX-License-Identifier: Apache-2.0

@testable import Config
@testable import TOML

/// An invalid value for a configuration key.
struct WrongValue {
  let written: String
  /// A substring expected in the error message.
  let found: String

  init(_ written: String, _ found: String) {
    self.written = written
    self.found = found
  }
}

/// Invalid values for each key, in addition to `valuesOfWrongType`. Every key needs an entry.
let wrongValuesByKey: [String: [WrongValue]] = [
  "datapath": words("engine"),
  "log_level": words("info") + [
    .init("\"warn\"", "\"warn\" is not an accepted value"),
    .init("\"infos\"", "did you mean \"info\"?"), .init("\"7\"", "\"7\" is not an accepted value"),
  ],
  "underlay.interface": text + [
    .init("\"eth0 \"", "\"eth0 \" contains a space"), .init("\"eth0/1\"", "contains a space"),
    .init("\"eth0:1\"", "contains a space"), .init("\"..\"", "\"..\" is not a name"),
    .init("\".\"", "\".\" is not a name"),
    .init("\"\(String(repeating: "x", count: 128))\"", "is 128 bytes long"),
    .init("\"eth%d\"", "\"eth%d\" is not a name"), .init("\"all\"", "\"all\" is not a name"),
    .init("\"eth0\u{A0}\"", #""eth0\u{00A0}" contains the character no-break space (U+00A0)"#),
    .init("\"\"", "\"\" is empty"),
  ],
  "underlay.mode": words("socket") + [
    .init("\"sockets\"", "did you mean \"socket\"?"),
    .init("\"auto\"", "\"auto\" is not an accepted value"),
  ],
  "underlay.vxlan_port": numbers(1...65535, unit: "udp"),
  "underlay.xdp": words("native") + [
    .init("\"drv\"", "\"drv\" is not an accepted value"),
    .init("\"auto\"", "\"auto\" is not an accepted value"),
  ],
  "underlay.copy_dscp": [
    .init("\"true\"", "\"true\" is text, not a boolean; write it without")
  ],
  "underlay.transmit_ring": [
    .init("\"true\"", "\"true\" is text, not a boolean; write it without")
  ],
  "underlay.memif": memifSockets + [.init("\"@wire\"", "is abstract")],
  "underlay.dpdk": devices + [
    .init("[]", "the list is empty"), .init("[1]", "1 is a number"),
  ],
  "underlay.bond": words("lacp") + [.init("'active_backup'", "did you mean \"active-backup\"?")],
  "underlay.vlan": numbers(1...4094, unit: "id"),
  "underlay.gateway": text + [
    .init("'192.0.2.254/24'", "is not an IP address"),
    .init("'224.0.0.1'", "is not the address of a router"),
    .init("'::1'", "is not the address of a router"),
  ],
  "underlay.routes": [
    .init("['198.51.100.0']", "is not a subnet with a length"),
    .init("['198.51.100.1/24']", "has host bits; write 198.51.100.0/24"),
  ],
  "port.dpdk": devices,
  "dpdk.huge_pages": [.init("1", "1 is a number")],
  "dpdk.memory": numbers(16...65536, unit: "MiB"),
  "dpdk.zero_copy": [.init("1", "1 is a number")],
  "underlay.address": text + [
    .init("\"192.0.2.1\"", "is not an address with a length"),
    .init("\"192.0.2.0/24\"", "is not the address of a host"),
  ],
  "underlay.mac": stations,
  "underlay.mtu": numbers(576...65521, unit: "B"),
  "export.hosts": [.init("'edge-?'", "the only wildcard is *")],
  "export.name": [.init("'Web'", "is not a service name")],
  "export.port": [.init("'x'", "is not a port")],
  "export.target": [.init("'db'", "is not a target")],
  "export.udp": [.init("'true'", "not a boolean")],
  "expose.address": [.init("'10.32.0.0/12'", "subnet itself")],
  "expose.hosts": [.init("'edge-?'", "the only wildcard is *")],
  "expose.name": [.init("'a b'", "DNS name")],
  "expose.network": [.init("'a b'", "network name")],
  "expose.without_masquerade": [.init("'true'", "not a boolean")],
  "import.hosts": [.init("'edge-?'", "the only wildcard is *")],
  "import.name": [.init("'Web'", "is not a service name")],
  "import.network": [.init("'a b'", "is not a network")],
  "import.port": [.init("'70000'", "is not a port")],
  "import.target": [.init("'a b'", "invalid target")],
  "import.udp": [.init("'true'", "not a boolean")],
  "name.address": [.init("'224.0.0.1'", "unicast")],
  "name.hosts": [.init("'edge-?'", "the only wildcard is *")],
  "name.name": [.init("'a..b'", "DNS name")],
  "network.hosts": [.init("'edge-?'", "the only wildcard is *")],
  "network.name": [.init("'a b'", "network name")],
  "network.subnet": [.init("'10.40.0.1/24'", "has host bits")],
  "service.address": [.init("'10.32.0.1'", "prefix length")],
  "service.balance": words("maglev"),
  "service.check": [.init("'ping'", "health check")],
  "service.failures": numbers(1...100, unit: "x"),
  "service.hosts": [.init("'edge-?'", "the only wildcard is *")],
  "service.interval": numbers(1...3600, unit: "s"),
  "service.mode": words("ingress"),
  "service.name": [.init("'Web'", "is not a service name")],
  "service.nearby": [.init("'true'", "not a boolean")],
  "service.network": [.init("'a b'", "network name")],
  "service.port": [.init("'http'", "is not a port")],
  "service.publish": [.init("'80:'", "is not a port")],
  "service.replica": [.init("'web@x'", "is not a selector")],
  "service.reset": words("failing"),
  "port.name": text + [
    .init("\"a b\"", "is not a valid hostname"), .init("\"a..b\"", "is not a valid hostname"),
    .init("\"\"", "is not a valid hostname"), .init("[\"a\", \"a\"]", "is listed twice"),
  ],
  "port.netns": text + [.init("\"\"", "is neither"), .init("\"run/c1\"", "is neither")],
  "port.memif": memifSockets + [.init("\"@\"", "is empty after the @")],
  "port.interface": text + [.init("\"eth/0\"", "contains a space")],
  "port.address": text + [
    .init("\"10.32.0.5\"", "is not an address with a length"), .init("[1]", "1 is a number"),
  ],
  "port.mac": stations,
  "port.labels": [
    .init("{ app = 1 }", "1 is a number"),
    .init("{ app = \"a b\" }", "'app=a b' is not a valid label"),
    .init("[\"app\"]", "'app' is not a valid label"),
  ],
  "port.isolated": [.init("\"true\"", "write it without quotes")],
  "port.gateway": text + [.init("\"10.32.0.1/12\"", "is not an IPv4 address")],
  "port.multicast_route": [.init("\"false\"", "write it without quotes")],
  "port.vlan": numbers(1...4094, unit: "q"),
  "port.parent": text + [.init("\"eth1:0\"", "contains a space")],
  "workers.cores": [
    .init("[]", "the list is empty"), .init("[-1]", "-1 is too small"),
    .init("[1024]", "1024 is too large"), .init("[1, 1]", "core 1 is listed twice"),
    .init("\(Array(0...63))", "64 cores are more than 63"),
    .init("[1.0]", "1.0 is a decimal number"), .init("[\"1\"]", "\"1\" is text"),
    .init("[\"0-3\"]", "\"0-3\" is text"), .init("[true]", "true is a boolean"),
    .init("[1979-05-27]", "is a date or time"), .init("[[0]]", "is a list"),
    .init("[{ core = 0 }]", "is a section"), .init("\"0-3\"", "\"0-3\" is text, not a list"),
    .init("\"0,1\"", "\"0,1\" is text, not a list"),
    .init("2", "2 is a number, not a list"),
  ],
  "workers.idle": words("spin") + [
    .init("\"spinning\"", "\"spinning\" is not an accepted value"),
    .init("\"1s\"", "\"1s\" is not an accepted value"),
  ],
  "workers.frames": numbers(1024...1_048_576, unit: "Ki") + [
    .init("1025", "1025 is not a power of two; the nearest are 1024 and 2048"),
    .init("1048575", "1048575 is not a power of two; the nearest are 524288 and 1048576"),
  ],
  "overlay.mtu": numbers(576...65535, unit: "B") + [
    .init("\"9000\"", "\"9000\" is text, not a number; write the number alone, without quotes")
  ],
  "api.socket": text + [
    .init("\"weft.sock\"", "\"weft.sock\" is not an absolute path"),
    .init("\"\"", "\"\" is not an absolute path"),
    .init("\"/run/\"", "\"/run/\" names a directory"),
    .init("\"/a\\nb\"", "contains a control character"),
    .init("\"/\(String(repeating: "x", count: 90))\"", "is 91 bytes long"),
    .init("\"unix:/run/weft.sock\"", "is not an absolute path"),
  ],
  "attachments.lease_seconds": numbers(10...86_400, unit: "s"),
  "overlay.flooding": words("all"), "metrics.peer_limit": numbers(0...4096, unit: "peers"),
  "attachments.on_stop": words("keep") + [
    .init("\"keeep\"", "\"keeep\" is not an accepted value; did you mean \"keep\"?")
  ],
  "attachments.xdp": words("generic") + [
    .init("\"skb\"", "\"skb\" is not an accepted value")
  ],
  "mesh.name": text + [
    .init("\"\"", "\"\" is not a peer's name"), .init("\"host-a\"", "\"host-a\" is not a peer's"),
    .init("\"02:00:00:00:00\"", "is not a peer's name"),
    .init("\"02-00-00-00-00-0a\"", "is not a peer's name"),
    .init("\"02:00:00:00:00:0a:00\"", "is not a peer's name"),
    .init("\"00:00:00:00:00:00\"", "is reserved for unknown peers"),
  ],
  "mesh.nickname": [
    .init("\"\"", "\"\" is empty"), .init("\"a\\nb\"", "contains a control character"),
    .init("\"\\u001b[2J\"", "\"\\u{1B}[2J\" contains a control character"),
    .init("\"\(String(repeating: "x", count: 65))\"", "is 65 bytes long"),
  ],
  "mesh.port": numbers(1...65534, unit: "tcp"),
  "mesh.listen": text + [
    .init("\"\"", "\"\" is not an IP address"), .init("\"eth0\"", "\"eth0\" is not an IP"),
    .init("\"192.0.2.1:6783\"", "is not an IP address"),
    .init("\"ff02::1\"", "ff02::1 is not a unicast address"),
    .init("\"224.0.0.1\"", "224.0.0.1 is not a unicast address"),
    .init("\"255.255.255.255\"", "255.255.255.255 is not a unicast address"),
  ],
  "mesh.addresses": texts("203.0.113.7", "is not a unicast IP address") + [
    .init("[\"host-b\"]", "\"host-b\" is not a unicast IP address"),
    .init("[\"224.0.0.1\"]", "\"224.0.0.1\" is not a unicast IP address"),
  ],
  "mesh.peers": texts("host-b", "is not a peer's host or host:port") + [
    .init("[\":6783\"]", "\":6783\" is not a peer's"), .init("[\"a:0\"]", "\"a:0\" is not"),
    .init("[\"a:65536\"]", "\"a:65536\" is not"), .init("[\"a:b\"]", "\"a:b\" is not"),
    .init("[\"192.0.2.256\"]", "\"192.0.2.256\" is not"),
    .init("[\"0.0.0.0\"]", "\"0.0.0.0\" is not"), .init("[\"[ff02::1]:6783\"]", "is not a peer's"),
    .init("[\"a b\"]", "\"a b\" is not"), .init("[\"-a\"]", "\"-a\" is not"),
  ],
  "mesh.password_file": text + [
    .init("\"\"", "\"\" is not an absolute path"),
    .init("\"secret\"", "\"secret\" is not an absolute path"),
    .init("\"/etc/\"", "\"/etc/\" names a directory"), .init("\"/a\\nb\"", "a control character"),
    .init("\"/\(String(repeating: "x", count: 1024))\"", "is 1025 bytes long"),
  ],
  "mesh.accepted_password_files": texts("/etc/weft/new", "is not an absolute path") + [
    .init("[\"/a\", \"/b\", \"/c\", \"/d\"]", "the list has 4"),
    .init("[\"secret\"]", "\"secret\" is not an absolute path"),
    .init("[\"/etc/\"]", "\"/etc/\" names a directory"),
    .init("[\"/a\\nb\"]", "a control character"),
    .init("[\"/\(String(repeating: "x", count: 1024))\"]", "is 1025 bytes long"),
  ],
  "mesh.cipher": words("secretbox") + [
    .init("\"aes-256-gcm\"", "did you mean \"aes256gcm\"?"),
    .init("\"chacha20-poly1305\"", "did you mean \"chacha20poly1305\"?"),
    .init("\"none\"", "\"none\" is not an accepted value"),
  ],
  "mesh.keys_directory": text + [.init("\"keys\"", "\"keys\" is not an absolute path")],
  "mesh.token_file": text + [.init("\"token\"", "\"token\" is not an absolute path")],
  "mesh.key_file": text + [.init("\"key\"", "\"key\" is not an absolute path")],
  "mesh.members_file": text + [.init("\"list\"", "\"list\" is not an absolute path")],
  "mesh.accept_open_peers": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "mesh.rekey_seconds": numbers(1...86_400, unit: "s"),
  "mesh.discovery": [
    .init("\"true\"", "\"true\" is text, not a boolean; write it without quotes"),
    .init("\"no\"", "\"no\" is text, not a boolean"),
  ],
  "mesh.library_ciphers": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "mesh.relay": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "mesh.force_tcp": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "mesh.connection_limit": numbers(0...4096, unit: "c"),
  "mesh.trusted_subnets": texts("10.0.0.0/8", "is not a network") + [
    .init("[\"10.0.0.0\"]", "\"10.0.0.0\" is not"), .init("[\"10.0.0.0/33\"]", "/33\" is not"),
    .init("[\"10.0.0.1/8\"]", "has host bits set; the network is 10.0.0.0/8"),
  ],
  "ipam.range": text + subnets,
  "ipam.default_subnet": text + subnets + [
    .init("\"\"", "\"\" is not an IPv4 network"),
    .init("\"10.32.0.0/24\"", "10.32.0.0/24 is not within the range 10.40.0.0/13"),
    .init("\"10.0.0.0/8\"", "10.0.0.0/8 is not within the range"),
  ],
  "ipam.exclude": texts("10.43.0.0/16", "is not an IPv4 network"),
  "ipam.host_count": numbers(1...4096, unit: "h"),
  "ipam.seed": texts("02:00:00:00:00:0a", "is not a peer's name") + [
    .init("[\"00:00:00:00:00:00\"]", "is not a peer's name")
  ],
  "ipam.observer": [.init("\"true\"", "\"true\" is text, not a boolean; write it without")],
  "ipam.ipv6_prefix": text
    + [
      "", "yes", "fd00::", "fd00::/97", "fd00::1/64", "fe80::/64", "ff00::/8", "::/0", "10.0.0.0/8",
    ].map {
      .init("\"\($0)\"", "is not such a network")
    },
  "ipam.takeover_hours": numbers(1...8760, unit: "h"),
  "dns.domain": text + [
    .init("\"a b\"", "\"a b\" is not a domain"), .init("\"a..b\"", "\"a..b\" is not a domain"),
    .init("\".\"", "\".\" is not a domain"), .init("\"\u{E9}.local\"", "is not a domain"),
    .init("\"\(String(repeating: "x", count: 64))\"", "is not a domain"),
  ],
  "dns.addresses": texts("127.0.0.1", "is not an address that a host can have") + [
    .init("[\"127.0.0.1:53\"]", "is not an address"), .init("[\"224.0.0.1\"]", "is not an address"),
    .init("[\"::1\"]", "is not an address"),
  ],
  "dns.port": numbers(1...65535, unit: "udp"),
  "dns.ttl_seconds": numbers(0...86_400, unit: "s"),
  "dns.egress_grace_seconds": numbers(1...604_800, unit: "s"),
  "dns.resolv_conf": text + [
    .init("\"\"", "\"\" is not an absolute path"),
    .init("\"resolv.conf\"", "is not an absolute path"),
    .init("\"/etc/\"", "\"/etc/\" names a directory"),
  ],
  "docker.plugin": text + [.init("\"weft.sock\"", "\"weft.sock\" is not an absolute path")],
  "docker.engine": text + [.init("\"/run/\"", "\"/run/\" names a directory")],
  "docker.settings": text + [.init("\"daemon.json\"", "is not an absolute path")],
  "docker.proxy": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "docker.attach_all": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "docker.rewrite_inspect": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "docker.set_resolver": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "firewall.keep_source": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "firewall.publish_for_peers": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "firewall.enabled": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "isolation.attachments": words("allocated"),
  "isolation.subnets": texts("10.0.0.0/8", "is not an IPv4 network"),
  "isolation.ipv6_prefixes": texts("fd00::/8", "is not such a prefix")
    + ["fd00::/65", "fd00:1::/16", "fd00::1/64", "1:2:3:4:5::/64", "+d00::/16", ":::/0"].map {
      .init("[\"\($0)\"]", "is not such a prefix")
    },
  "isolation.other_ether_types": words("pass"),
  "isolation.ether_types": texts("0x8100", "is not an EtherType") + [
    .init("[\"0x05dc\"]", "is not")
  ],
  "discovery.networks": texts("web", "is not a network's name or subnet"),
  "discovery.group": numbers(0...2_147_483_647, unit: "gid"),
  "api.peer_access": words("capture"),
  "api.address": text + [
    .init("\"0.0.0.0:6784\"", "is not on loopback"), .init("\"192.0.2.1:1\"", "is not on loopback"),
    .init("\"127.0.0.1\"", "is not an address with a port"),
  ],
  "metrics.address": text + [.init("\"127.0.0.1:0\"", "is not an address with a port")],
  "flows.enabled": [.init("\"no\"", "\"no\" is text, not a boolean")],
  "flows.file": text + [.init("\"flows.json\"", "is not an absolute path")],
  "flows.file_mib": numbers(1...65_536, unit: "MiB"),
  "flows.files_kept": numbers(1...100, unit: "files"),
  "ui.address": text + [.init("\"localhost\"", "is not an address with a port")],
  "store.path": text + [
    .init("\"\"", "\"\" is not an absolute path"), .init("\"weft.db\"", "is not an absolute path"),
    .init("\"/var/lib/\"", "\"/var/lib/\" names a directory"),
  ],
  "store.owner": text + [.init("\"\"", "is empty or too long")],
  "vtep.address": text + [
    .init("\"\"", "\"\" is not an IP address"),
    .init("\"192.0.2\"", "\"192.0.2\" is not an IP address"),
    .init("\"192.0.2.256\"", "\"192.0.2.256\" is not an IP address"),
    .init("\"192.0.2.02\"", "\"192.0.2.02\" is not an IP address"),
    .init("\"192.0.2.1/24\"", "\"192.0.2.1/24\" is not an IP address"),
    .init("\"192.0.2.1:4789\"", "\"192.0.2.1:4789\" is not an IP address"),
    .init("\"host-b\"", "\"host-b\" is not an IP address"),
    .init("\"fe80::1\"", "fe80::1 is not the unicast address of another host"),
    .init("\"0.0.0.0\"", "0.0.0.0 is not the unicast address of another host"),
    .init("\"127.0.0.1\"", "127.0.0.1 is not the unicast address of another host"),
    .init("\"224.0.0.1\"", "224.0.0.1 is not the unicast address of another host"),
    .init("\"255.255.255.255\"", "255.255.255.255 is not the unicast address of another host"),
  ],
  "vtep.vni": numbers(1...16_777_215, unit: "vni"),
  "vtep.port": numbers(1...65535, unit: "udp"),
  "fault.interface": text + [
    .init("\"\"", "\"\" is empty"), .init("\"eth9\"", "\"eth9\" is not a port name"),
    .init("\"container\"", "\"container\" is not a port name"),
  ],
  "fault.seed": numbers(1...Int(Int32.max), unit: "s"),
  "fault.loss": percentages, "fault.duplication": percentages, "fault.reordering": percentages,
  "fault.corruption": percentages, "fault.truncation": percentages,
]

/// Returns sample values of each TOML type that `key` does not accept.
func valuesOfWrongType(for key: KeyDocumentation) -> [WrongValue] {
  let all: [(type: String, values: [WrongValue])] = [
    ("text", [.init("\"\\t\"", "\"\\t\""), .init("''", "\"\""), .init("\"x\"", "\"x\"")]),
    ("number", [.init("0", "0"), .init("-1", "-1"), .init("0x7fffffffffffffff", "9223")]),
    (
      "decimal",
      [
        .init("1.5", "1.5 is a decimal number"), .init("1450.0", "1450.0 is a decimal number"),
        .init("1e3", "1000.0 is a decimal number"), .init("inf", "inf is a decimal number"),
        .init("-nan", "nan is a decimal number"),
      ]
    ),
    (
      "truth value",
      [.init("true", "true is a boolean"), .init("false", "false is a boolean")]
    ),
    (
      "moment",
      ["1979-05-27", "07:32:00", "1979-05-27T07:32:00", "1979-05-27 07:32:00.5-07:00"].map {
        .init($0, "is a date or time")
      }
    ),
    (
      "list of numbers",
      [
        .init("[]", "is a list"), .init("[\"eth0\"]", "is a list"), .init("[1]", "is a list"),
        .init("[[1]]", "is a list"), .init("[{}]", "is a list"),
      ]
    ),
    (
      "section",
      [.init("{}", "is a section"), .init("{ a = 1 }", "is a section")]
    ),
  ]
  // `wrongValuesByKey` covers invalid values of the right type.
  let taken =
    switch key.type {
    case "percentage": ["number", "decimal"]
    case "list of texts": ["list of numbers"]
    case "text or list": ["text", "list of numbers"]
    case "number or text": ["number", "text"]
    case "number or text or list": ["number", "text", "list of numbers"]
    case "table of texts": ["section", "list of numbers"]
    default: [key.type]
    }
  return all.filter { !taken.contains($0.type) }.flatMap(\.values)
}

private let subnets: [WrongValue] = [
  .init("\"10.40.0.0\"", "\"10.40.0.0\" is not an IPv4 network"),
  .init("\"10.40.0.0/33\"", "/33\" is not"),
  .init("\"10.40.0.1/24\"", "has host bits set; the subnet is 10.40.0.0/24"),
  .init("\"10.40.0.0/31\"", "has fewer than 4 addresses"),
  .init("\"224.0.0.0/8\"", "is not a network that hosts have addresses of"),
]

private let devices: [WrongValue] = [
  .init("\"\"", "begins with neither"), .init("\"eth0\"", "begins with neither"),
  .init("\"--help\"", "begins with neither"), .init("\"0000:01:00\"", "begins with neither"),
  .init("\"net_null0, size=1\"", "contains a space"), .init("\"net_null0,size\"", "not key=value"),
  .init("\"net_null0,size=\"", "not key=value"), .init("\"net_vhost0\"", "lacks iface="),
  .init("\"net_vhost0,iface=a\"", "is not an absolute path"),
  .init("\"net_vhost0,iface=/a,iface=/b\"", "has iface twice"),
  .init("\"net_vhost0,iface=/a,queues=0\"", "1 to 64 are supported"),
  .init("\"net_vhost0,iface=/a,client=yes\"", "which is 0 or 1"),
  .init("\"net_vhost0,iface=/a,ext-buffer=1\"", "unknown option 'ext-buffer': the options"),
  .init("\"net_memif0,role=server\"", "Weft's memif key instead"),
]

private let memifSockets: [WrongValue] = [
  .init("\"a.sock\"", "is not an absolute path"), .init("\"/run/\"", "names a directory"),
  .init("\"/run/a,b\"", "contains a space, a comma"),
  .init("\"/\(String(repeating: "x", count: 107))\"", "is 108 bytes long"),
]

private let stations: [WrongValue] = [
  .init("\"02:00\"", "is not a MAC address"),
  .init("\"01:00:5e:00:00:01\"", "is not a unicast MAC address"),
]

private let text: [WrongValue] = [
  .init("\"\\u001b[2J\"", "\"\\u{1B}[2J\"")
]

/// Returns invalid values for a string list. `right` is a valid element, and `wrong` the message
/// for an invalid one.
private func texts(_ right: String, _ wrong: String) -> [WrongValue] {
  [
    .init("\"\(right)\"", "\"\(right)\" is text, not a list"), .init("[1]", "1 is a number"),
    .init("[true]", "true is a boolean"), .init("[[]]", "is a list, not a quoted string"),
    .init("[{}]", "is a section, not a quoted string"), .init("[\"\"]", "\"\" \(wrong)"),
    .init("[\"\\u001b[2J\"]", "\"\\u{1B}[2J\" \(wrong)"),
    .init("[\"\(right)\", \"\(right)\"]", "\"\(right)\" is listed twice"),
  ]
}

private let percentages: [WrongValue] = [
  .init("-1", "-1.0 is too small"), .init("-0.1", "-0.1 is too small"),
  .init("100.1", "100.1 is too large"), .init("101", "101.0 is too large"),
  .init("0.00001", "1e-05 is less than 0.0001"), .init("nan", "is not a number"),
  .init("inf", "inf is too large"), .init("-inf", "-inf is too small"),
  .init("9223372036854775807", "is too large"), .init("\"10\"", "\"10\" is text, not a number"),
  .init("\"10 %\"", "write the percent alone, without quotes"),
]

private func words(_ right: String) -> [WrongValue] {
  [
    .init("\"\"", "\"\" is not an accepted value"),
    .init("\"\(right) \"", "\"\(right) \" is not an accepted value"),
    .init("\"\(right.uppercased())\"", "did you mean \"\(right)\"?"),
    .init("\"\\u001b[2J\"", "\"\\u{1B}[2J\" is not an accepted value"),
  ]
}

private func numbers(_ range: ClosedRange<Int>, unit: String) -> [WrongValue] {
  let (least, most) = (range.lowerBound, range.upperBound)
  return [
    .init("\(least - 1)", "\(least - 1) is too small"), .init("-\(most)", "-\(most) is too small"),
    .init("\(most + 1)", "\(most + 1) is too large"),
    .init("9223372036854775807", "9223372036854775807 is too large"),
    .init("\(least).0", "\(least).0 is a decimal number, not an integer"),
    .init("\"\"", "\"\" is text, not a number"),
    .init("\"\(least)\"", "write the number alone, without quotes"),
    .init("\"\(least)\(unit)\"", "\"\(least)\(unit)\" is text, not a number; write the number"),
    .init("\"\(least) \(unit)\"", "alone, without quotes and unit"),
    .init("\"\(unit)\"", "\"\(unit)\" is text, not a number"),
  ]
}

/// The keys that `completeFile` lacks because they change what a reload can do.
let membershipKeys = ["mesh.keys_directory", "mesh.token_file", "mesh.accept_open_peers"]

/// A valid configuration that sets `membershipKeys`.
let fileWithKeys = "[mesh]\nkeys_directory = '/k'\ntoken_file = '/t'\naccept_open_peers = true\n"

/// The keys that only weft-kube sets.
let kubernetesKeys = ["store.owner", "ipam.exclude", "mesh.key_file", "mesh.members_file"]

/// A valid configuration that sets `kubernetesKeys`.
let fileOfNode = """
  [store]
  owner = 'node'
  [mesh]
  key_file = '/k'
  members_file = '/m'
  [ipam]
  exclude = ['10.43.0.0/16']

  """

// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet

package final class OverlaySchema: SectionSchema {
  package let header = SectionHeader(
    "overlay",
    help: "The network between containers.")

  package let mtu: Setting<Int?> = Setting(
    "mtu", .integer(576...65535, unit: "bytes"),
    unset: "the underlay's MTU (or 1500) minus 50, with encryption minus 86", reload: .always,
    help: """
      The MTU of newly attached container interfaces. VXLAN adds 50 bytes; a packet that then \
      exceeds the underlay's MTU is fragmented, or rejected if it must not be fragmented.
      """)
}

package final class AttachmentsSchema: SectionSchema {
  package let header = SectionHeader(
    "attachments",
    help: "Container interfaces.")

  package enum OnStop: String, CaseIterable, Sendable { case remove, keep }

  package let onStop: Setting<OnStop> = Setting(
    "on_stop", .choice(), default: .remove, reload: .always,
    help: """
      Whether a clean shutdown deletes the container interfaces (`remove`) or leaves them for the \
      next start (`keep`). Kept interfaces drop all frames until then.
      """)

  package let leaseSeconds: Setting<Int> = Setting(
    "lease_seconds", .integer(10...86_400, unit: "seconds"), default: 300, reload: .always,
    help: """
      How long the kernel keeps forwarding container traffic, under the last policies, after weftd \
      crashes or is killed.
      """)

  package let xdp: Setting<XDPMode> = Setting(
    "xdp", .choice(), default: .automatic,
    help: """
      Where the XDP programs of container ports and the host port run: in the driver (`native`) or \
      in the network stack (`generic`). `automatic` uses native mode if test frames pass in that \
      mode.
      """)
}

package final class DockerSchema: SectionSchema {
  package let header = SectionHeader(
    "docker", .featureSwitch, feature: "docker",
    help: """
      This section, even if empty, enables the Docker network and IPAM drivers `weft`, DNS names \
      for Docker containers, and attaching Docker containers.
      """)

  package let plugin: Setting<String> = Setting(
    "plugin", .socketPath, default: "/run/docker/plugins/weft.sock",
    help: "The Unix socket on which Docker finds the drivers.")

  package let engine: Setting<String> = Setting(
    "engine", .socketPath, default: "/run/docker.sock",
    help: "The Unix socket of the Docker Engine API, used to watch containers.")

  package let settingsFile: Setting<String> = Setting(
    "settings", .filePath, default: "/etc/docker/daemon.json",
    help: "Docker's configuration file, read to check whether Docker uses weftd for DNS.")

  // `weft` reads the next four keys from the file; weftd only validates them.
  package let hasProxy: Setting<Bool> = Setting(
    "proxy", .flag, default: true,
    help: "Makes `weft launch` start the Docker API proxy that `weft env` points to.")

  package let attachesAll: Setting<Bool> = Setting(
    "attach_all", .flag, default: true,
    help: "Makes the proxy also attach containers that do not set `WEAVE_CIDR`.")

  package let setsResolver: Setting<Bool> = Setting(
    "set_resolver", .flag, default: true,
    help: "Makes the proxy set the DNS resolver and host name of containers.")

  package let rewritesInspect: Setting<Bool> = Setting(
    "rewrite_inspect", .flag, default: false,
    help: "Makes the proxy show a container's overlay address in `docker inspect`.")
}

package final class FirewallSchema: SectionSchema {
  package let header = SectionHeader(
    "firewall",
    help: "The host's packet filter.")

  package let isEnabled: Setting<Bool> = Setting(
    "enabled", .flag, default: true,
    help: """
      Maintains the nftables tables that forward container traffic and close the mesh ports to \
      containers. Masquerading and services need them.
      """)

  package let keepsSource: Setting<Bool> = Setting(
    "keep_source", .flag, default: false,
    help: """
      Applies policies to the original client of published ports, node ports, exports and routed \
      connections, not to the forwarding host. Both hosts must enable the key; `weft init`, `join` \
      and `launch` do so on a new host.
      """)

  package let publishesForPeers: Setting<Bool> = Setting(
    "publish_for_peers", .flag, default: true, reload: .always,
    help: """
      Opens the ports that containers of other hosts request with the label `weft.publish`.
      """)
}

package final class IsolationSchema: SectionSchema {
  package let header = SectionHeader(
    "isolation",
    help: "Restricts containers to their own addresses and subnets.")

  package enum Scope: String, CaseIterable, Sendable { case allocated, all, off }
  package enum ProtocolAction: String, CaseIterable, Sendable { case pass, drop }

  package let scope: Setting<Scope> = Setting(
    "attachments", .choice(), default: .allocated, reload: .always,
    help: """
      The attachments to isolate. `allocated`: attachments with an address from Weft, Docker or \
      CNI. `all`: also attachments with static addresses. `off`: none. An attachment can opt out.
      """)

  package let subnets: Setting<[IPv4Prefix]> = Setting(
    "subnets",
    .list("a list of IPv4 networks like [\"10.0.0.0/8\"]", atMost: 64) { text in
      guard let prefix = IPv4Prefix(text) else {
        return .bad("is not an IPv4 network with its prefix length")
      }
      guard prefix.address == prefix.network else {
        return .bad(
          "has host bits set; the network is \(prefix.network)/\(prefix.length)")
      }
      return .good(prefix)
    }, default: [], reload: .always,
    help: """
      Subnets outside `ipam.range` that contain containers of other hosts. Any other source \
      address counts as a machine behind a router and can reach every container.
      """)

  package let ipv6Prefixes: Setting<[IPv6Subnet]> = Setting(
    "ipv6_prefixes",
    .list("a list of prefixes of up to 64 bits like [\"fd00:1::/64\"]", atMost: 64) {
      .parsed(IPv6Subnet($0), or: "is not such a prefix")
    }, default: [], reload: .always,
    help: "IPv6 prefixes that isolated containers may use besides their link-local address.")

  package let otherEtherTypes: Setting<ProtocolAction> = Setting(
    "other_ether_types", .choice(), default: .pass, reload: .always,
    help: "The action for isolated containers' frames that are not IPv4, ARP or IPv6.")

  package let etherTypes: Setting<[UInt16]> = Setting(
    "ether_types",
    .list("a list of EtherTypes from 0x0600 on like [\"0x8100\"]", atMost: 64) { text in
      guard text.hasPrefix("0x"), let type = UInt16(text.dropFirst(2), radix: 16), type >= 0x600
      else {
        return .bad("is not an EtherType")
      }
      return .good(type)
    }, default: [], reload: .always,
    help: "EtherTypes that pass even if `other_ether_types` is `drop`.")
}

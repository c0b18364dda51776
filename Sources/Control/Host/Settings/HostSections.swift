// SPDX-License-Identifier: Apache-2.0

package import Forwarding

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

  package enum Flooding: String, CaseIterable, Sendable { case selective, all }

  package let flooding: Setting<Flooding> = Setting(
    "flooding", .choice(), default: .selective, reload: .always,
    help: """
      Who gets multicast, broadcasts and ARP requests. `selective`: the containers and hosts that \
      want them. `all`: this host and its containers get all, and send theirs to every host.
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
      Opens the ports that other hosts request, with the label `weft.publish` or by creating or \
      updating a service.
      """)
}

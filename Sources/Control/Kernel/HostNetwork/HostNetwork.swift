// SPDX-License-Identifier: Apache-2.0

// Host network configuration: the equivalent of `ip`, `ethtool` and `nsenter`, through netlink and
// a few ioctls, without spawning processes.
//
// Containers are attached by veth pairs whose host end becomes a data plane port. This module
// creates and removes the pairs, assigns addresses, resolves next hops and monitors changes. It is
// independent of XDP, the overlay and clocks, and its calls block until the kernel responds. Other
// network namespaces are entered only on short-lived threads.
//
// Reading order:
// - `SystemError`, `HostNetworkError`: errors, with advice for the user.
// - `NetworkNamespace`: running code in a namespace.
// - `NetlinkRequestBuilder`, `NetlinkReply`, `NetlinkAttribute`: netlink encoding and parsing.
// - `NetlinkSocket`: requests and dumps. Its extensions cover links (`Link`, `LinkChanges`,
//   `VethOptions`), addresses (`InterfaceAddress`), routes (`Route`, `SocketRoute`), neighbours
//   (`Neighbour`) and next hops (`NextHopState`).
// - `Sysctl`, `EthtoolOffloads`, `ActiveQueueCountReader`: /proc/sys and ethtool.
// - `GratuitousARP`, `ARPMonitor`: address announcement and conflict detection.
// - `NetworkMonitor`, `NetworkEvent`, `ContainerNetlinkMonitor`: change notifications.
// - `AttachmentRecord`, `PreparedInterface`, `ContainerInterface`, `RecoveredAttachments`,
//   `HostVethPair`: the veth pairs of containers and the host.
// - `MemifSocket`, `Tap`: memif listeners, and the host's interface to a userspace underlay.
// - `TestFrameSender`: frames for the port self-test.
// - `ContainerLinkState`, `DefaultRouteRole`: a container's observed state.
// - `IPsecPolicy`, `IPsecMonitor`, `PrecedingTCProgram`: third-party configuration that Weft would
//   bypass or that runs before it.
// - `FirewallRules`, `ServiceFrontend`, `PublishedPort`: Weft's nftables table. `PacketFilter`
//   enforces it, and deletes each stale `ConntrackFlow`.
// - `NftablesKeeper`, `NftablesSnapshot`: writing and repairing all of Weft's tables.
// - `SimulatedPacket`, `ThirdPartyRuleset`, `ThirdPartyFirewalls`: analysis of other firewalls.
// - `ContainerFirewall`, `ContainerNetfilter`: the table for a container's secondary interfaces.
//   `HostEndFirewall`, `HostEndNetfilter`: the same rules at the host's end of these interfaces.
// - `VLANReceiveFilter`: a NIC's MAC and VLAN filters.

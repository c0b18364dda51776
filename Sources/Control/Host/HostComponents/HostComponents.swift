// SPDX-License-Identifier: Apache-2.0

// The components that configure this host. `UnderlayController` follows the interface to other
// hosts, `HostPortController` owns weft0, `AttachmentController` the containers' interfaces,
// `VLANController` the VLAN uplinks, and `FirewallController` the nftables rules for NAT and
// published ports.

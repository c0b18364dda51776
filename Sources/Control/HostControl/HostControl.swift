// SPDX-License-Identifier: Apache-2.0

// The parts of the control plane that configure this host: `Underlay`, `HostPort`, `Containers`,
// `VLANs`, `Isolation`, `Firewall`, `SecondaryInterfaces`, and `Tables`, which writes and publishes
// the forwarding model.

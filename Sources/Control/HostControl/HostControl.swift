// SPDX-License-Identifier: Apache-2.0

// The parts of the control plane that configure this host: `UnderlayController`,
// `HostPortController`, `AttachmentController`, `VLANController`, `IsolationController`,
// `FirewallController`, `SecondaryInterfaces`, and `ForwardingController`, which writes and
// publishes the forwarding model.

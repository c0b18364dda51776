// SPDX-License-Identifier: Apache-2.0

// The control plane components that configure this host: `UnderlayController`,
// `HostPortController`, `AttachmentController`, `VLANController`, `IsolationController`,
// `FirewallController`, `SecondaryInterfaceFirewall`, and `ForwardingController`, which writes and
// publishes the forwarding model.

// SPDX-License-Identifier: Apache-2.0

// Wrappers for AF_XDP sockets, their memory and the XDP programs that redirect to them.
//
// `UMEM` is the packet memory. All sockets of a worker share it, so forwarding only moves a
// descriptor. An `XDPSocket` is bound to one interface queue and has `SocketRings`: fill, RX, TX
// and completion.
// `XDPSelfTestReceiver` receives self-test frames. For zero-copy mode, `WakeupFlags` show when the
// driver needs a wakeup, `IRQDeferral` enables busy polling through `InterfaceSysfs`, and
// `CopyModeReason` explains a fallback. Programs/ loads and attaches the XDP programs.

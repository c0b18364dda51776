// SPDX-License-Identifier: Apache-2.0

// The mesh's TCP sessions and ICMP listener. The data plane handles UDP.
//
// `NIOMeshTransport` implements `MeshTransport` with SwiftNIO, configured by `TransportOptions` and
// reporting `TransportCounts`. In Sessions/, `SessionTable` owns a `SessionHandler` and
// `SendBuffer` per connection, and `AcceptRateLimiter` paces new ones. `PathMTUWatcher` emits
// `PacketTooBigReport`s. In Frames/, `FrameBridge` carries datagrams over TCP where UDP is blocked.
//
// With the default limits, remote peers can cause at most this much buffering:
//
// | data | per session | sessions | total |
// | --- | --- | --- | --- |
// | received, not consumed | 256 KiB plus one 64 KiB read | 512 | 160 MiB |
// | queued for sending | 16 MiB | 512 | 192 MiB (global limit) |
// | in a frame stream | 1.25 MiB | one for each neighbour | |
//
// The kernel buffers up to 512 KiB per session and direction, which is read at once when the peer
// closes. Unconsumed data of closed sessions is not counted, but the accept rate bounds its growth
// to about 16 MiB/s while the receiver is stalled.

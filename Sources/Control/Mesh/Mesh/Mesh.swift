// SPDX-License-Identifier: Apache-2.0

// Peer discovery, topology gossip and routing, wire-compatible with Weave Net.
//
// All types are values that turn inputs and time into effects, with `MeshStateMachine` at the top.
// `MeshForwardingState` is its output for the data plane and `MeshReport` its status.
//
// `MeshStateMachine` (Machine/) only connects the following machines. None of them calls another:
// each gets a `MeshContext`, may read a `MeshView`, and queues its outputs.
//
// - `SessionMachine` (Connections/): the sessions with neighbours. Uses Session/ for framing,
//   Identity/ and Passwords/ for authentication, Keys/ for frame keys, Overlay/ for the UDP links
//   and Fallback/ for frames over TCP.
// - `GossipMachine` (Gossip/, Digests/, Topology/): the topology, routes and all channels.
//   `GossipChannel` has the contract for channel owners, and Messages/ the wire formats.
// - `DialMachine` (Dialling/): targets, discovery and backoff.
// - `NameConflictMachine` (NameConflicts/): two hosts with one name.
// - `PathMachine` (Paths/, Direct/, Reachability/): the tables of paths, and NAT traversal.
// - `SurveyMachine` (Survey/): bad source ports and broken UDP GSO on the paths in use.
// - `EndToEndMachine` (Relayed/): the keys for peers behind relays.
// - `TunnelMachine` (Limited/): gossip between members through a limited host, whose own messages
//   pass `LimitedHostGate` first.

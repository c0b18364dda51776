// SPDX-License-Identifier: Apache-2.0

// Peer discovery, topology gossip and routing, wire-compatible with Weave Net.
//
// All types are values that turn inputs and time into effects, with `MeshStateMachine` at the top.
// `MeshForwardingState` is its output for the data plane and `MeshReport` its status.
//
// - Machine/: connections and dialling.
// - Session/: TCP framing and encryption (`SessionCodec`).
// - Messages/: wire formats (`HandshakeFeatureMap`, `GossipEnvelope`, `TopologyUpdate`).
// - Gossip/: delivery; `GossipChannel` has the contract for channel owners.
// - Digests/: anti-entropy between Weft peers (`GossipDigest`, `PeerDescriptionDelta`).
// - Topology/: `Topology` and `Routes`.
// - Overlay/: `OverlaySelector`, `FastdpLink`, `SleeveLink`, `HeartbeatMonitor`, `PathMTUSearch`.
// - Keys/: frame keys (`EncryptionParameters`, `FrameKeyRotation`, `FrameKeyOffer`).
// - Identity/: authentication by host keys (`MeshIdentity`, `PeerHandshake`).
// - Relayed/: end-to-end keys for peers behind relays (`RelayedPeer`, `RelayedSession`).
// - Passwords/: password rotation (`PasswordRing`, `Reauthentication`).

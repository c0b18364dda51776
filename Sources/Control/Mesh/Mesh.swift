// SPDX-License-Identifier: Apache-2.0

// How peers find each other and keep one picture of who reaches whom, on Weave Net's wire.
//
// Everything is a value that turns inputs and a time into effects. `MeshStateMachine` is the whole;
// Messages/ has what travels (`FeatureMap`, `GossipEnvelope`, `TopologyUpdate`), Gossip/ what it is
// about and how it is passed on (`GossipChannel`, which says how to own one), Digests/ how
// Weft's hosts tell each other only what differs (`GossipDigest`, `PeerDelta`), Session/ the TCP
// session (`SessionCodec`), Passwords/ the passwords while they change (`PasswordRing`, and for
// connections that live on `Reauthentication`), Keys/ keys of frames (`EncryptionParameters` says
// how both ends seal, `KeyExchange` chooses keys by means of a `KeyOffer`), Topology/ the picture
// and the routes (`Topology`, `Routes`), Overlay/ the overlays of a connection (`OverlaySelector`,
// which has a `FastdpLink` and a `SleeveLink`, whose `HeartbeatMonitor` tells what works and
// `PathMTUSearch` how much fits), Machine/ connections and the connection maker. `MeshForwarding`
// is what the data plane sees of it, `MeshReport` what people see.

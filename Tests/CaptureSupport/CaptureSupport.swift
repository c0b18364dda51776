// SPDX-License-Identifier: Apache-2.0

// Parses packet captures of real Weave Net routers for tests.
//
// - `Capture`: the frames of a pcap file; see `Fixtures/captures/README.md`.
// - `CapturedPacket`: an IPv4 packet or fragment.
// - `CapturedDatagram`: a reassembled UDP datagram.
// - `CapturedSession`: both byte streams of a TCP connection.
// - `Protocol2Stream`: one stream, split into mesh protocol 2 frames.
//
// The product's parsers are not used, so the two implementations check each other.

// SPDX-License-Identifier: Apache-2.0

// DNS for containers as pure values, without sockets, clocks or threads.
//
// `NameRegistry` holds the `GossipedDNSRecord`s of all hosts, merges gossip from the
// `NameGossipChannel`s, and builds `NameTable` snapshots that any thread can read.
// `InitialSyncTimer` decides when an unknown name may be answered with NXDOMAIN.
//
// `DNSResponder` writes responses directly into the caller's buffer, filtered by the networks of
// the `DNSClientProfile`. `UpstreamQueries` forwards other queries to the servers of a
// `ParsedResolvConf` and validates their responses. `FairShareQuota` limits each client.
//
// Wire format: `DNSMessage`, `DNSQuestion`, `DNSRecord`, `DomainName`, `TCPMessageFramer` and
// `DNSError`.

// SPDX-License-Identifier: Apache-2.0

// The names of containers as values: without a socket, a clock or a thread.
//
// What is known: `NameRegistry` holds the `NameEntry`s of all hosts, merges what peers say on the
// `NameGossipChannel`s, and keeps a `NameTable` of them, which any thread can read while the next
// one is made. `InitialSyncTimer` says from when on a name that is not in it does not exist.
//
// Who asks: `DNSResponder` writes the answer for a query straight into the caller's memory, with
// what belongs to the networks of that `DNSClientProfile`. What is not ours it leaves to
// `UpstreamQueries`, which asks the servers of a `ResolverConfiguration` and tells their answers
// from what others send. Each client has its part of what is open (`FairShareQuota`).
//
// The protocol: `DNSMessage` is a whole message with its `DNSQuestion`s and `DNSRecord`s,
// `DomainName` a name, `TCPMessageFramer` cuts what comes by TCP. A `DNSError` says what is wrong
// with a message and which answer it deserves.

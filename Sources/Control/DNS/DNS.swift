// SPDX-License-Identifier: Apache-2.0

// The names of containers as values: without a socket, a clock or a thread.
//
// What is known: `NameRegistry` holds the `NameEntry`s of all hosts, merges what peers say on the
// `NameChannel`s, and keeps a `NameTable` of them, which any thread can read while the next one is
// made. `FirstExchange` says from when on a name that is not in it does not exist.
//
// Who asks: `NameResponder` writes the answer for a query straight into the caller's memory, with
// what belongs to the networks of that `NameClient`. What is not ours it leaves to `OpenQuestions`,
// which asks the servers of a `ResolverConfiguration` and tells their answers from what others
// send. Each client has its part of what is open (`Shares`).
//
// The protocol: `DNSMessage` is a whole message with its `DNSQuestion`s and `DNSRecord`s,
// `DomainName` a name, `MessageStream` cuts what comes by TCP. A `DNSError` says what is wrong with
// a message and which answer it deserves.

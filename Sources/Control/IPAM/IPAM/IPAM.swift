// SPDX-License-Identifier: Apache-2.0

// Distributed IPv4 address allocation without a central store, wire-compatible with Weave Net.
//
// The allocation range is divided among the peers as a replicated ring. A host allocates from its
// own ranges without coordination and asks peers for space when it runs out. `AddressAllocator`
// turns requests, messages and time into `AllocatorEffect`s; `SavedAllocatorState` is its
// persistent state and `AllocatorStatus` its status. Ring/ has the ring and its merge, Election/
// the initial consensus, Space/ free and allocated addresses, and Messages/ the wire format.
// Ephemeral hosts own no part of the ring, and borrow addresses instead (`LoanExchange`).
//
// Addresses are unique because only a range's owner modifies it, and changes are durable before
// they are sent. Three cases need extra care:
//
// - Several peers reclaim a removed peer's ranges: these stay unused until every peer has the new
//   ring (`RangeTakeover`).
// - Two peers own one range, after a stale restore or the takeover of a live peer: neither
//   allocates from it until one yields (`OwnershipConflict`). Existing allocations stay.
// - A host restarts after its ranges were reclaimed: it first waits for a peer's ring
//   (`AddressAllocator.Settings.listensFirst`).

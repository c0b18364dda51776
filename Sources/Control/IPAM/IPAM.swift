// SPDX-License-Identifier: Apache-2.0

// How the hosts of a cluster give out addresses without a store in the middle, on Weave Net's wire.
//
// The range is divided among the peers as a ring, of which each has a copy. A host gives out what
// it owns without asking anybody, and asks others for space when it has none. `AddressAllocator` is
// one host's half of that: a value that turns requests, messages and time into `AllocatorEffect`s,
// with `SavedAddresses` as what survives it and `AddressReport` as what people see.
// Ring/ has the ring and how copies are merged, Election/ how
// the first peers agree on one, Space/ what is free and who holds what, Messages/ what travels.
//
// No address has two holders, because only the owner of a range changes it, and what it has changed
// is durable before anybody hears of it. Three things could break that, and none does:
//
// - A peer that is gone is taken over, perhaps by several at once: nothing of it is given out
//   before every other peer has the new ring (`RangeTakeover`).
// - Two peers own the same range all the same, by an old copy of a store or a takeover of somebody
//   who was alive: neither gives anything of it out until one has yielded (`OwnershipConflict`),
//   and what is in use stays where it is.
// - A host restarts after others have taken it for lost: it listens first
//   (`AddressAllocator.Settings.listensFirst`).

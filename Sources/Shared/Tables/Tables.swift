// SPDX-License-Identifier: Apache-2.0

// Lock-free, single-writer data structures in mapped memory.
//
// `MappedMemory` is the underlying mapping. `ProducerRing` and `ConsumerRing` are the ends of a
// single-producer, single-consumer ring, backed by `RingMemory` or by the kernel. Forwarding
// snapshots use copy-on-write pages: `PageArena` allocates and reclaims 4 KiB pages,
// `PagedTableWriter` builds hash tables and `PagedArrayWriter` builds arrays. A change copies only
// the pages it touches and becomes visible when the root page is published. In test builds,
// `PageGenerations` and `PageAccessChecker` detect reads of freed pages.

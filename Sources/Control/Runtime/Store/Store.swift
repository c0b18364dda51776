// SPDX-License-Identifier: Apache-2.0

// The daemon's crash-safe persistent state in an SQLite file: the IPAM ring, allocations, mesh
// targets, DNS names and JSON records.
//
// `StoreDatabase` reads the file and writes durable transactions. `StoreWriter` adds a queue with
// group commit, and keeps failed changes in a `StoreBacklog`. `Schema` defines tables and
// migrations, and failures are `StoreError`s. An unreadable file is never modified.

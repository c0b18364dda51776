// SPDX-License-Identifier: Apache-2.0

// The types shared by the control plane and the data plane, which do not import each other.
//
// The control plane publishes snapshots of the MAC table, endpoints and flood lists.
// `SnapshotWriter` builds one in copy-on-write pages and publishes it with one store.
// `SnapshotReader` loads it once per iteration as a `ForwardingSnapshot`, releasing older ones. A
// `Location` is a local port (`PortIndex`) or a remote endpoint (`EndpointIndex`,
// `EndpointRecord`). `PeerEntry` maps a short ID to its endpoint.
//
// Workers execute `WorkerCommand`s and report `MACLearnEvent`s, `TraceRecord`s and counters
// (`WorkerCounter`, `DropReason`). `FaultInjectionRates` configures fault injection.
//
// `FilterTables` holds policies and frontends. Allowed connections go into the `ConntrackTable`,
// which all workers write. `ConntrackQuotas` and `PuntBacklogs` limit each container's use of that
// table and of the punt path.
//
// The engine opens ports from a `PortRequest` or `UDPUnderlayPortRequest`, and reports
// `PortStatus`, `WorkerStatus`, `MemoryBudget` and `EngineFailure`.

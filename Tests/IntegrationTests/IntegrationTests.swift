// SPDX-License-Identifier: Apache-2.0

import Testing

// Black-box tests of the built binaries on a real kernel.
//
// Hosts and containers are network namespaces; a veth pair joins the hosts' `eth0` interfaces. The
// tests run `weftd` and `weft` as a user would, and verify traffic with the kernel, ping, Python
// and tshark. Without root they fail rather than skip.
//
// Binaries come from the test bundle's directory or WEFT_BIN_DIR. Daemons log to a directory for
// each test in WEFT_LOGS, if that is set. WEFT_SOAK=1 raises TCP transfers from 10 to 100 MB,
// malformed frames from 1,000 to 100,000 and kills from 30 to 300.
//
// Hosts use the default datapath. AF_XDP tests select "engine", and tests of datapath-specific
// behaviour run with each of `TestHost.datapaths`.
//
// Reading order in `Testbed/`: `RunningProcess` and `Command` (child processes), `Leftovers`
// (cleanup), `TestNamespace`, `TestContainer`, `TestHost` (one weftd), `KernelHost` (kernel VXLAN),
// `Testbed` (two hosts), `StatusJSON` (counters), `Peer` (traffic scripts), `Capture` (tshark),
// `MeshBed` (mesh hosts), `AttackTestbed` (two mesh hosts and an `Attacker`).

/// The parent suite of all tests with real hosts. Serialised, because each test needs all cores.
@Suite(.serialized, .compactMapIssues { FailureReport.complete($0) }) enum RealHosts {}

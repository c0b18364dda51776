// SPDX-License-Identifier: Apache-2.0

// Connects a node's weftd to the Kubernetes API, so that weftd itself needs no TLS. It is
// single-threaded and uses blocking calls.
//
// `Command` has the subcommands, and `Settings` reads the environment. `KubernetesClient` sends
// requests, and a `ResourceWatcher` caches one resource type. `NodePeerMapping` maps each
// `ClusterNode` to a mesh peer.
//
// The API server records the network (`NetworkRecord`, `NetworkMark`). `NetworkEntry` settles the
// range before weftd starts, and `NetworkFounder` decides which node divides it.
//
// The Nodes also list the members (`NodeKey`). `EncryptionChoice` decides whether their keys are
// used, and `KeyReconciler` passes them to weftd.
//
// To replace Weave Net, `WeaveDaemonSet` ties its routers to a label. On each node,
// `WeaveReplacement` waits for its turn, and `NodeMove` takes the pods over.
//
// Before weftd starts, `NodeSetup` and `CNIInstaller` prepare the host, unless
// `WeaveNetCheck` objects. `NodeReconciler` then maintains weftd's peers, reclaims addresses
// (`DeletedNodeTracker`) and updates node conditions (`NodeNetworkCondition`). `ClusterStateSender`
// sends `ClusterCache` changes to weftd while holding the `NodeLeaderLock`. `NodeUninstaller`
// removes Weft. `NodeHealthReporter` posts the node's problems as Events, and keeps the `CPUShare`.

import Glibc

exit(Command.run(Array(CommandLine.arguments.dropFirst())))

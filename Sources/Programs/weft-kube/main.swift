// SPDX-License-Identifier: Apache-2.0

// Ties the weftd of a node to its cluster of Kubernetes, so that weftd itself needs no TLS.
//
// `Command` is what it can be asked, `Settings` what the pod's environment says. `KubernetesClient`
// makes requests, each a `HTTPTransfer`, and a `ResourceWatcher` keeps the objects of one kind
// current by them. `NodePeerMapping` says which peer of the mesh a `ClusterNode` is. Before weftd
// starts, `DaemonConfigFile` is written and `CNIInstaller` puts the plugin on the host. Then
// `NodeReconciler` tells weftd whom to dial and whose addresses to take over, which
// `DeletedNodeTracker` decides, and tells Kubernetes what `NetworkCondition` decides.
// `ClusterCache` watches what policies and services are made of, and `ClusterStateSender` brings
// its changes to weftd when it has the `NodeLeaderLock`. `NodeUninstaller` undoes it all. There is
// one thread, and calls block.

import Glibc

exit(Command.run(Array(CommandLine.arguments.dropFirst())))

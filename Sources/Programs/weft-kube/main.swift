// SPDX-License-Identifier: Apache-2.0

// Ties the weftd of a node to its cluster of Kubernetes, so that weftd itself needs no TLS.
//
// `Command` is what it can be asked, `Settings` what the pod's environment says. `APIServer` makes
// requests, each a `Transfer`, and a `Watch` keeps the objects of one kind current by them.
// `Cluster` says which peer of the mesh a `ClusterNode` is. Before weftd starts, `DaemonFile` is
// written and `Installation` puts the plugin on the host. Then `Follower` tells weftd whom to dial
// and whose addresses to take over, which `Departures` decides, and tells Kubernetes what
// `NetworkCondition` decides. `ClusterMirror` watches what policies and services are made of, and
// `Courier` brings its changes to weftd when it has the `Turn`. `Removal` undoes it all. There is
// one thread, and calls block.

import Glibc

exit(Command.run(Array(CommandLine.arguments.dropFirst())))

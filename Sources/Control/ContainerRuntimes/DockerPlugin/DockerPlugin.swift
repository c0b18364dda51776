// SPDX-License-Identifier: Apache-2.0

// Docker's adapter for the `ContainerReconciler`, which makes the decisions about containers.
//
// Docker sends plugin requests over HTTP on a Unix socket. `DockerPluginDispatcher` dispatches each
// `DockerPluginRequest` to `NetworkDriver` or `IPAMDriver`.
//
// The plugin protocol has no container information. `ContainerWatcher` gets that from Docker's API
// and `DockerFiles`, reports it as `ContainerFacts`, and carries out each `RuntimeEffect`.
//
// Docker replays nothing after either side restarts. An `AddressPool` ID therefore encodes its
// subnet, an endpoint ID is part of its interface name, and each network has a
// `SavedDockerNetwork`.

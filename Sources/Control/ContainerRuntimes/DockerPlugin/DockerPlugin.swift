// SPDX-License-Identifier: Apache-2.0

// Docker integration: libnetwork network and IPAM drivers, and a container watcher.
//
// Docker sends plugin requests over HTTP on a Unix socket. `DockerPluginDispatcher` dispatches each
// `DockerPluginRequest` to `NetworkDriver` or `IPAMDriver`, which call the `ControlPlane`.
//
// The plugin protocol has no container information, so `ContainerWatcher` gets it from
// `DockerClient`. It registers DNS names and attaches containers that use `WEAVE_CIDR`, `weft
// attach` or the API proxy (`DockerProxy`). `NamespaceSymlinks` gives these containers a stable
// identity across restarts. `StoppedContainerRecovery` and `StaticIPReservations` preserve what a
// container needs for its next start.
//
// Docker replays nothing after either side restarts. An `AddressPool` ID therefore encodes its
// subnet, an endpoint ID is part of its interface name, and other state is in
// `SavedDockerPluginState`.

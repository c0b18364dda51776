// SPDX-License-Identifier: Apache-2.0

// Weft for Docker: a network driver and an address driver by the protocol of its plugins, and a
// watch over its containers.
//
// Docker asks by HTTP at a unix socket. `DockerDriver` hands each request to the `NetworkDriver` or
// the `IPAMDriver`; `DockerMessages` are the bodies, `AddressPool` is what Docker calls a pool.
// What they have to do they ask of the daemon, a `DockerService`.
//
// Docker tells a driver nothing of containers. `ContainerWatcher` hears of them from the
// `DockerEngineClient`, gives each `DockerContainer` its names, and attaches those that are on no
// network of ours. By `NamespaceSymlinks` these are the same to the daemon after each start. Those
// that came by the proxy (`DockerProxy`) it attaches when Docker asks for their endpoint.
// `StoppedContainers` and `StaticIPReservations` keep what a container needs for its next start.
//
// Docker does not tell again of anything when one of the two is restarted. So a pool's identifier
// is its subnet, an endpoint's is in the name of its interface, and the rest is in `DockerRecords`.

// SPDX-License-Identifier: Apache-2.0

// A read-only Docker socket that lists the containers of all hosts
// (docs/internals/decisions/054-docker-socket.md).
//
// On every host, `ContainerPublisher` answers requests for the host's containers and sends a notice
// of the next change. On a host with the socket, `DiscoveryService` sends those requests, and
// `ClusterContainers` decides when to ask and what to list. `DockerSocket` serves the result:
// `DockerRequest` parses a request, and `DockerCatalog` has the responses and events.
// `ContainerFilter` and `NetworkFilter` select from it, with the regular expressions of Patterns/.

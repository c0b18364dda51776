// SPDX-License-Identifier: Apache-2.0

// A Docker API proxy that attaches containers from a plain `docker run` to the overlay.
//
// `ProxyServer` accepts the clients that may use Docker's own socket, and forks per connection. In
// the child, a `ProxySession` forwards each direction through a `StreamRelay`. It parses only
// message boundaries (`HTTPMessageHead`, `HTTPBodyParser`) and moves bodies with splice(2).
//
// Only container creation (`ContainerCreateRequest`) is modified: `ContainerCreateInterceptor` sets
// Weft's resolver and connects the container to the `ProxyNetwork` before forwarding the response.
// Docker then calls weftd's driver at each start, so the proxy is stateless and not needed for
// restarts.
//
// The proxy runs in `weft`, not weftd, so that connections survive daemon restarts and upgrades.

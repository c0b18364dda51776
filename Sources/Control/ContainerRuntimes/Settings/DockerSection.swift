// SPDX-License-Identifier: Apache-2.0

package final class DockerSchema: SectionSchema {
  package let header = SectionHeader(
    "docker", .featureSwitch, feature: "docker",
    help: """
      This section, even if empty, enables the Docker network and IPAM drivers `weft`, DNS names \
      for Docker containers, and attaching Docker containers.
      """)

  package let plugin: Setting<String> = Setting(
    "plugin", .socketPath, default: "/run/docker/plugins/weft.sock",
    help: "The Unix socket on which Docker finds the drivers.")

  package let engine: Setting<String> = Setting(
    "engine", .socketPath, default: "/run/docker.sock",
    help: "The Unix socket of the Docker Engine API, used to watch containers.")

  package let settingsFile: Setting<String> = Setting(
    "settings", .filePath, default: "/etc/docker/daemon.json",
    help: "Docker's configuration file, read to check whether Docker uses weftd for DNS.")

  // `weft` reads the next four keys from the file; weftd only validates them.
  package let hasProxy: Setting<Bool> = Setting(
    "proxy", .flag, default: true,
    help: "Makes `weft launch` start the Docker API proxy that `weft env` points to.")

  package let attachesAll: Setting<Bool> = Setting(
    "attach_all", .flag, default: true,
    help: "Makes the proxy also attach containers that do not set `WEAVE_CIDR`.")

  package let setsResolver: Setting<Bool> = Setting(
    "set_resolver", .flag, default: true,
    help: "Makes the proxy set the DNS resolver and host name of containers.")

  package let rewritesInspect: Setting<Bool> = Setting(
    "rewrite_inspect", .flag, default: false,
    help: "Makes the proxy show a container's overlay address in `docker inspect`.")
}

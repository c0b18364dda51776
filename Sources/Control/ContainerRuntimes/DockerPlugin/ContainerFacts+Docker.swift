// SPDX-License-Identifier: Apache-2.0

import ContainerComponents
import ContainerRuntimeAPI
import DNSAPI
import HostAPI
import Inet
import Policy

extension ContainerFacts {
  /// Has what an inspection tells by itself, without the container's image and networks.
  init(_ container: DockerContainer, domain: String?) {
    self.init(fullID: container.Id, name: container.name, phase: container.phase)
    let networks: [String: DockerContainer.Endpoint] = container.NetworkSettings.Networks ?? [:]
    hasRun = container.hasRun
    process = container.State.Pid
    if phase == .running, container.hasNamespace {
      sandbox = container.NetworkSettings.SandboxKey ?? ""
    }
    for (name, settings) in networks.sorted(by: { $0.key < $1.key }) {
      bridges[DockerNetworkFacts.bridge(ofNetwork: settings.NetworkID ?? "")] = name
      guard name != DockerProxyEndpointOptions.network else { continue }
      var endpoint = Endpoint(network: name)
      endpoint.wish = .init(address: settings.requestedAddress, options: settings.DriverOpts ?? [:])
      (endpoint.prefix, endpoint.mac) = (settings.prefix, MACAddress(settings.MacAddress ?? ""))
      endpoint.hasFixedMAC =
        endpoint.mac != nil && endpoint.mac == MACAddress(container.Config.MacAddress ?? "")
      endpoint.hostnames = container.names(on: (name, settings), in: domain)
      endpoint.withheldAliases = settings.withheldAliases
      endpoints.append(endpoint)
    }
    hasProxySettings = container.servers.first == UnderlayAddress(OverlayDNS.resolverAddress)
    let reference: Substring = container.Config.Image?.split(separator: "/").last ?? ""
    image = String(reference.prefix { $0 != ":" && $0 != "@" })
    (linkAddresses, proxyEndpoint) = (container.linkAddresses, container.proxyEndpoint)
    hostsFile = DockerHostsFile(
      path: container.HostsPath ?? "", hostname: container.Config.Hostname,
      domain: container.Config.Domainname)
    (hostnames, hasMemberName) = (container.names(on: nil, in: domain), container.isReplica)
    (networking.servers, networking.names) = (container.servers, container.localNames)
    networking.searchDomains = container.searchDomains

    labels = container.Config.Labels ?? [:]
    compose = ComposeService(
      labels: labels,
      writesToVolume: container.Mounts?.contains { $0.Type == "volume" && $0.RW == true } == true)
    // The declaration has the bandwidth, unless that label is the image's.
    (labels[Bandwidth.labelKey], labels[DockerProxyEndpointOptions.label]) = (nil, nil)
    health =
      container.State.Paused == true ? .failing : .init(health: container.State.Health?.Status)
    (bindings, stopSignal) = (container.bindings, container.stopSignal)
    isRemovedOnExit = container.HostConfig.AutoRemove == true
    exitCode = container.State.ExitCode ?? 0
    restartPolicy = RestartPolicy(rawValue: container.HostConfig.RestartPolicy?.Name ?? "")
    startError = container.State.Error ?? ""
  }
}

extension DockerContainer {
  fileprivate var phase: ContainerFacts.Phase {
    if State.Pid > 0 { return NamespaceSymlinks.lives(State.Pid) ? .running : .changing }
    return State.Restarting == true || State.Status == "removing" ? .changing : .stopped
  }

  fileprivate var linkAddresses: Result<[AddressArgument]?, ServiceError> {
    let isOnProxyNetwork = NetworkSettings.Networks?[DockerProxyEndpointOptions.network] != nil
    let environment: [String] = (isOnProxyNetwork ? ["WEAVE_CIDR="] : []) + (Config.Env ?? [])
    do { return .success(try DockerAttachRequest.addresses(in: environment)) } catch {
      return .failure(ServiceError(.invalidRequest, error.description))
    }
  }
}

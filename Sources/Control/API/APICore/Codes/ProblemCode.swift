// SPDX-License-Identifier: Apache-2.0

/// The cause of a problem. docs/reference/codes.md explains each; released raw values stay.
package enum ProblemCode: String, CaseIterable, Codable, Sendable {
  // Host and underlay.
  case underlayDown = "underlay_down"
  case underlayUnusable = "underlay_unusable"
  case underlayAddress = "underlay_address"
  case underlayMTU = "underlay_mtu"
  case listenAddressMissing = "listen_address_missing"
  case ipsecUnreadable = "ipsec_unreadable"
  case hostPortFailed = "host_port_failed"
  case hostCheckFailed = "host_check_failed"
  case ipv6Disabled = "ipv6_disabled"
  case portNotAttached = "port_not_attached"
  case vlanUnusable = "vlan_unusable"
  case macDuplicated = "mac_duplicated"
  case firewallFailed = "firewall_failed"
  case firewallBlocked = "firewall_blocked"
  case firewallDisabled = "firewall_disabled"

  // Daemon and forwarding.
  case restartNeeded = "restart_needed"
  case reloadNeeded = "reload_needed"
  case configurationInvalid = "configuration_invalid"
  case storeFailed = "store_failed"
  case removalsLost = "removals_lost"
  case listenerFailed = "listener_failed"
  case upgradeWaiting = "upgrade_waiting"
  case apiClientLimited = "api_client_limited"
  case flowsNotRecorded = "flows_not_recorded"
  case flowFileFailed = "flow_file_failed"
  case containerFlooding = "container_flooding"
  case tunnelSocketStuck = "tunnel_socket_stuck"
  case foreignTCProgram = "foreign_tc_program"
  case bigTCPPunted = "big_tcp_punted"
  case macQuotaReached = "mac_quota_reached"
  case conntrackQuotaReached = "conntrack_quota_reached"
  case filterMemory = "filter_memory"

  // Mesh and membership.
  case meshInconsistent = "mesh_inconsistent"
  case peerPathBlocked = "peer_path_blocked"
  case peerDaemonStopped = "peer_daemon_stopped"
  case peerOutdated = "peer_outdated"
  case routeLoop = "route_loop"
  case hostReset = "host_reset"
  case hostRemoved = "host_removed"
  case grantSuspended = "grant_suspended"
  case outsideGrant = "outside_grant"
  case hostRefused = "host_refused"
  case hostNotAdmitted = "host_not_admitted"
  case tokenMismatch = "token_mismatch"
  case keysNotStored = "keys_not_stored"
  case memberAbsent = "member_absent"
  case memberDuplicated = "member_duplicated"
  case invitationReused = "invitation_reused"
  case rootKeyForked = "root_key_forked"
  case removalUnconfirmed = "removal_unconfirmed"
  case rosterFull = "roster_full"

  // Addresses and names.
  case rangeOverlapsRoute = "range_overlaps_route"
  case rangeOwnership = "range_ownership"
  case addressInDoubt = "address_in_doubt"
  case addressDuplicated = "address_duplicated"
  case networkConflict = "network_conflict"
  case networkOverlapsRoute = "network_overlaps_route"
  case dnsNotListening = "dns_not_listening"
  case dnsResolverFile = "dns_resolver_file"
  case dnsUpstreamFailed = "dns_upstream_failed"
  case dnsClientLimited = "dns_client_limited"
  case tooManyNames = "too_many_names"
  case clockSkew = "clock_skew"

  // Policies and labels.
  case policiesLost = "policies_lost"
  case policiesInDoubt = "policies_in_doubt"
  case policiesNotEnforced = "policies_not_enforced"
  case policyTooLarge = "policy_too_large"
  case policyNeedsDNS = "policy_needs_dns"
  case ruleLimitReached = "rule_limit_reached"
  case egressLimitReached = "egress_limit_reached"
  case containerUnmarked = "container_unmarked"
  case bridgeIsolated = "bridge_isolated"
  case labelsPending = "labels_pending"
  case labelsInvalid = "labels_invalid"
  case labelsIgnored = "labels_ignored"
  case labelUnknown = "label_unknown"
  case labelNameUnmatched = "label_name_unmatched"
  case bandwidthNotApplied = "bandwidth_not_applied"
  case admittedByImageLabel = "admitted_by_image_label"
  case clusterStateFull = "cluster_state_full"
  case recordUnreadable = "record_unreadable"

  // Services and container runtimes.
  case hostNotExposed = "host_not_exposed"
  case serviceConflict = "service_conflict"
  case serviceWithoutAddress = "service_without_address"
  case serviceNotPublished = "service_not_published"
  case publishedPortClosed = "published_port_closed"
  case serviceUnavailable = "service_unavailable"
  case serviceOutsideSubnet = "service_outside_subnet"
  case serviceLimitReached = "service_limit_reached"
  case privatePortClosed = "private_port_closed"
  case clientAddressHidden = "client_address_hidden"
  case importUnserved = "import_unserved"
  case importSocketFailed = "import_socket_failed"
  case healthPortTaken = "health_port_taken"
  case kubernetesStale = "kubernetes_stale"
  case addressNotReserved = "address_not_reserved"
  case containerSetupFailed = "container_setup_failed"
  case dockerSettingsUnreadable = "docker_settings_unreadable"
  case dockerResolverMissing = "docker_resolver_missing"
  case networkOptionIgnored = "network_option_ignored"
  case networkUnnamed = "network_unnamed"
  case volumeDuplicated = "volume_duplicated"
  case podmanUnreadable = "podman_unreadable"
  case discoveryIncomplete = "discovery_incomplete"

  // Other versions.
  case unknown

  /// A code of a later version becomes `unknown`.
  package init(from decoder: any Decoder) throws {
    let text: String = try decoder.singleValueContainer().decode(String.self)
    self = Self(rawValue: text) ?? .unknown
  }
}

# SPDX-License-Identifier: Apache-2.0
#
# Alert rules for Prometheus: name this file in `rule_files`. Each host needs a [metrics] section in
# weft.toml, and the scrape job's name must contain "weft".
groups:
  - name: weft
    rules:
      - alert: WeftDown
        expr: up{job=~".*weft.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: weftd on {{ $labels.instance }} does not answer.
          description: Run 'weft doctor' and 'journalctl -u weft' there.

      - alert: WeftRestartsOften
        expr: resets(weft_uptime_seconds[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: weftd on {{ $labels.instance }} has restarted {{ $value }} times in 30 minutes.
          description: Read 'journalctl -u weft' there, and report crashes with 'weft bugreport'.

      - alert: WeftUnderlayDown
        expr: weft_underlay_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use its interface to the other hosts."
          description: Run 'weft status' there, which names what the interface lacks.

      - alert: WeftProblem
        expr: weft_problems > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: weftd on {{ $labels.instance }} reports {{ $value }} problems.
          description: Run 'weft status' there, which names each problem and its remedy.

      - alert: WeftWorkerOverloaded
        expr: weft_workers_overloaded == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses frames because a worker is overloaded."
          description: Run 'weft status' there, which says whether more cores would help.

      - alert: WeftHostUnreachable
        expr: weft_addresses_unreachable > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a host that owns container addresses."
          description: Run 'weft status ipam' there. If the host is gone for good, remove it.

      # Fires in the last quarter of the time for which the token was seen, a week before at most.
      - alert: WeftTokenExpiresSoon
        expr: >-
          min by (job, id) (weft_invitation_remaining_seconds)
          <= clamp_max(
          max by (job, id) (max_over_time(weft_invitation_remaining_seconds[28d])) / 4, 7 * 86400)
        labels: {severity: warning}
        annotations:
          summary: The reusable token {{ $labels.id }} expires in {{ $value | humanizeDuration }}.
          description: Give new machines a new token, and then run 'weft invite withdraw' for this.

      - alert: WeftPathOverTCP
        expr: weft_peer_path_info{path="tcp"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sends frames to {{ $labels.peer }} over TCP."
          description: Streams are slow that way. Open the mesh's UDP ports between the hosts.

      # Only encrypted paths are measured.
      - alert: WeftPathLoss
        expr: avg_over_time(weft_peer_path_loss_ratio[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The path from {{ $labels.instance }} to {{ $labels.peer }} loses
            {{ $value | humanizePercentage }} of its packets.
          description: Run 'weft status connections' there, and check the network between them.

      - alert: WeftAddressRequestsWaiting
        expr: weft_addresses_waiting{for="any"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Containers on {{ $labels.instance }} are waiting for an address.
          description: Run 'weft status ipam' there, which says what the requests wait for.

      - alert: WeftServiceDown
        expr: max by (job, name) (weft_service_replicas{state="up"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The service {{ $labels.name }} has no healthy replica.
          description: Run 'weft service ls' on any host.

      # A service that labels declare ends with its last container, before the rule above fires.
      - alert: WeftServiceGone
        expr: >-
          max by (job, name) (max_over_time(weft_service_replicas[30m]))
          unless max by (job, name) (weft_service_replicas)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The service {{ $labels.name }} has disappeared in the last 30 minutes.
          description: Unless you have removed the service, check whether its containers run.

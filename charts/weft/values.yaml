# SPDX-License-Identifier: Apache-2.0
#
# See docs/how-to/kubernetes.md.

image:
  # `make image` builds it. In a registry of your own: its name there, and IfNotPresent.
  repository: weft
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: Never
  pullSecrets: []

# Variables of the pods, such as {WEFT_MTU: 8950}. A ConfigMap named weft overrides them.
settings: {}

# For a dual-stack cluster: a network like fd00:1::/96 for the pods' addresses of IPv6, or auto.
ipv6Prefix: ""

# Whether traffic between nodes is encrypted, with keys that are published on the Node objects.
# With auto, a new cluster is encrypted, and an existing one stays as it is.
encryption: auto

# Networks of the nodes, such as [10.0.0.0/16], within which frames are not encrypted.
trustedSubnets: []

# From Kubernetes 1.30: whether an admission policy keeps each pod to its own Node's key.
admissionPolicy: true

# True: Weft takes the running pods over from Weave Net, node by node.
fromWeave: false

# For a mesh with hosts that are not nodes: a Secret with a `token` from `weft invite --bootstrap`,
# or with `password` and `accepted`. If it exists, it takes the place of the Nodes' keys.
passwordSecret: weft

# Whether a new node waits for a token if the Secret has none.
useKeys: false

# Whether policies judge the true source of what comes in by a node port.
keepSource: true

# Whether a rollout starts the new pod beside the old one, which loses no frame in clear.
surge: true

# For a cluster without kube-proxy; it needs the API server's own address.
replaceKubeProxy: false
apiServer: {host: "", port: 6443}

# Where the nodes' runtime looks for plugins, and for their lists.
cni:
  binDir: /opt/cni/bin
  confDir: /etc/cni/net.d

metrics:
  # Whoever reaches it reads the status, too. With 127.0.0.1 only the probes do.
  address: 0.0.0.0
  port: 6782
  # For the Prometheus operator; others find the Service weft-metrics by its annotations.
  serviceMonitor: {enabled: false, labels: {}}

# The pod's CPU weight on a busy node, in millicores. Unlike a request it takes no room, so a
# rollout evicts nothing from a full node. With 0 the kubelet alone sets the weight.
cpuShare: 260

# With requests and `surge`, a node needs room for two pods. Memory of 236Mi and 64Mi is enough for
# 5,000 Services, 20,000 endpoints and 1,000 policies. Set no limits: the node's pods have no
# network without weftd.
resources:
  weftd: {}
  weftKube: {}

# Among the nodes of amd64 and arm64.
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{operator: Exists}]
priorityClassName: system-node-critical
podAnnotations: {}
podLabels: {}

# True: the DaemonSet takes Weft off the nodes instead, whose pods lose their network.
remove: false

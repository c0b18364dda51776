# SPDX-License-Identifier: Apache-2.0
#
# Weft as the network of a cluster's pods; see docs/how-to/kubernetes.md.
# 'make manifests' renders this from charts/weft. Checksum of both: 3819869460
---
# Source: weft/templates/roles.yaml
apiVersion: v1
kind: ServiceAccount
metadata: {name: weft, namespace: kube-system}
---
# Source: weft/templates/network.yaml
# Weft's pods fill this in: the cluster's range, and whether it is divided. It starts empty, so that
# they need no right to create objects.
apiVersion: v1
kind: ConfigMap
metadata: {name: weft-network, namespace: kube-system}
---
# Source: weft/templates/settings.yaml
# Settings of your own go into a ConfigMap named weft, and take the place of these.
apiVersion: v1
kind: ConfigMap
metadata: {name: weft-chart, namespace: kube-system}
data:
  WEFT_KEEP_SOURCE: "true"
---
# Source: weft/templates/roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: weft}
rules:
  # Whom to dial, and who is gone.
  - {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
  # The condition NetworkUnavailable, and Weft's annotations and label.
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  # Its UID tells this cluster from others in the same mesh.
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  # Who may talk to whom, and who answers for a Service.
  - {apiGroups: [""], resources: [namespaces, pods, services], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  # Which addresses pods must not get.
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [list]}
---
# Source: weft/templates/roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: weft}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weft}
subjects:
  - {kind: ServiceAccount, name: weft, namespace: kube-system}
---
# Source: weft/templates/events.yaml
# Each pod reports the problems of its node as Events on itself.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weft-events, namespace: kube-system}
rules:
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
# Source: weft/templates/network.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weft-network, namespace: kube-system}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [weft-network], verbs: [get, patch]}
---
# Source: weft/templates/events.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weft-events, namespace: kube-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weft-events}
subjects:
  - {kind: ServiceAccount, name: weft, namespace: kube-system}
---
# Source: weft/templates/network.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weft-network, namespace: kube-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weft-network}
subjects:
  - {kind: ServiceAccount, name: weft, namespace: kube-system}
---
# Source: weft/templates/metrics.yaml
apiVersion: v1
kind: Service
metadata:
  name: weft-metrics
  namespace: kube-system
  labels: {app.kubernetes.io/name: weft}
  annotations: {prometheus.io/scrape: "true", prometheus.io/port: "6782"}
spec:
  clusterIP: None
  # The metrics of a pod that is not ready say why.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: weft}
  ports:
    - {name: metrics, port: 6782}
---
# Source: weft/templates/daemonset.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft
  namespace: kube-system
  labels: {app.kubernetes.io/name: weft}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: weft}
  updateStrategy:
    type: RollingUpdate
    # The new weftd starts beside the old one, and takes its place when it is ready.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  # Time for a pod that fails to show it, before the next node gets one.
  minReadySeconds: 5
  template:
    metadata:
      labels:
        app.kubernetes.io/name: weft
      annotations:
        kubectl.kubernetes.io/default-container: weftd
        # Pods read their settings when they start.
        checksum/settings: "1656096659"
    spec:
      serviceAccountName: weft
      priorityClassName: "system-node-critical"
      hostNetwork: true
      # Some runtimes name a pod's namespace by a process.
      hostPID: true
      # A Service's variables could have the names of settings.
      enableServiceLinks: false
      nodeSelector: {"kubernetes.io/os":"linux"}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}]
      tolerations: [{"operator":"Exists"}]
      initContainers:
        - name: prepare
          image: weft:0.8.0
          imagePullPolicy: Never
          command: [weft-kube, prepare]
          envFrom:
            - configMapRef: {name: weft-chart}
            - configMapRef: {name: weft, optional: true}
          env:
            - {name: WEFT_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: WEFT_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: WEFT_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: WEFT_POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            - {name: WEFT_CPU_SHARE, value: "260"}
            # The probes ask there.
            - {name: WEFT_METRICS_ADDRESS, value: "0.0.0.0:6782"}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # The folders of CNI are not root's on every host.
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
            seLinuxOptions: {type: spc_t}
          # A limit takes the pod out of the class BestEffort, which has no CPU on a busy node.
          resources: {requests: {cpu: "0"}, limits: {cpu: "1"}}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/weft}
            - {name: secret, mountPath: /etc/weft-secret, readOnly: true}
            - {name: store, mountPath: /var/lib/weft}
            - {name: keys, mountPath: /var/lib/weft-keys}
            - {name: cni-programs, mountPath: /host/cni/bin}
            - {name: cni-lists, mountPath: /host/cni/net.d, readOnly: true}
            - {name: socket, mountPath: /run/weft, readOnly: true}
            - {name: cgroups, mountPath: /host/cgroup}
      containers:
        # The Service weft-metrics names its port: here that would keep a second pod off the node.
        - name: weftd
          image: weft:0.8.0
          imagePullPolicy: Never
          command: [weftd, --config, /etc/weft/weft.toml, --rolling]
          env:
            - {name: WEFT_READY_FILE, value: /run/probes/weftd}
          securityContext: {privileged: true}
          resources: {}
          # It may wait for other nodes for as long as they take.
          startupProbe:
            exec: {command: [weft-kube, ready]}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1000000
          readinessProbe:
            httpGet: {path: /readyz/rollout, host: 127.0.0.1, port: 6782}
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, host: 127.0.0.1, port: 6782}
            periodSeconds: 20
            timeoutSeconds: 10
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/weft, readOnly: true}
            - {name: secret, mountPath: /etc/weft-secret, readOnly: true}
            - {name: socket, mountPath: /run/weft}
            - {name: store, mountPath: /var/lib/weft}
            - {name: keys, mountPath: /var/lib/weft-keys}
            - {name: namespaces, mountPath: /run/netns, mountPropagation: HostToContainer}
            - {name: probes, mountPath: /run/probes}
        - name: weft-kube
          image: weft:0.8.0
          imagePullPolicy: Never
          command: [weft-kube, follow]
          envFrom:
            - configMapRef: {name: weft-chart}
            - configMapRef: {name: weft, optional: true}
          env:
            - {name: WEFT_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: WEFT_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: WEFT_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: WEFT_POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            - {name: WEFT_CPU_SHARE, value: "260"}
            # The probes ask there.
            - {name: WEFT_METRICS_ADDRESS, value: "0.0.0.0:6782"}
            - {name: WEFT_READY_FILE, value: /run/probes/weft-kube}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # The folders of CNI are not root's on every host.
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
            seLinuxOptions: {type: spc_t}
          resources: {}
          # It may wait for other nodes for as long as they take.
          startupProbe:
            exec: {command: [weft-kube, ready]}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1000000
          readinessProbe:
            httpGet: {path: /readyz/kubernetes, host: 127.0.0.1, port: 6782}
            timeoutSeconds: 5
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/weft}
            - {name: socket, mountPath: /run/weft}
            - {name: cni-programs, mountPath: /host/cni/bin, readOnly: true}
            - {name: cni-lists, mountPath: /host/cni/net.d}
            - {name: probes, mountPath: /run/probes}
            - {name: cgroups, mountPath: /host/cgroup}
      volumes:
        - {name: config, emptyDir: {}}
        - {name: probes, emptyDir: {}}
        # Mode 0400: weftd takes no password that others can read.
        - name: secret
          secret: {secretName: weft, optional: true, defaultMode: 256}
        - {name: socket, hostPath: {path: /run/weft, type: DirectoryOrCreate}}
        - {name: store, hostPath: {path: /var/lib/weft, type: DirectoryOrCreate}}
        - {name: keys, hostPath: {path: /var/lib/weft-keys, type: DirectoryOrCreate}}
        - {name: namespaces, hostPath: {path: /run/netns, type: DirectoryOrCreate}}
        - {name: cni-programs, hostPath: {path: /opt/cni/bin, type: DirectoryOrCreate}}
        - {name: cni-lists, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}
        - {name: cgroups, hostPath: {path: /sys/fs/cgroup, type: Directory}}

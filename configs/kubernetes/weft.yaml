# SPDX-License-Identifier: Apache-2.0
#
# Weft as the network of a cluster's pods; `make image` builds the image. Settings are in a
# ConfigMap and a Secret named weft, which need not exist: see docs/kubernetes.md.
apiVersion: v1
kind: ServiceAccount
metadata: {name: weft, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: weft}
rules:
  # Whom to dial, and who is gone.
  - {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
  # The condition NetworkUnavailable.
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  # Its UID tells this cluster from others in the same mesh.
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  # Who may talk to whom, and who answers for a Service.
  - {apiGroups: [""], resources: [namespaces, pods, services], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: weft}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weft}
subjects:
  - {kind: ServiceAccount, name: weft, namespace: kube-system}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft
  namespace: kube-system
  labels: {app.kubernetes.io/name: weft}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: weft}
  # Time for a node's connections to come back before the next node loses its own.
  minReadySeconds: 5
  template:
    metadata:
      labels: {app.kubernetes.io/name: weft}
      annotations: {kubectl.kubernetes.io/default-container: weftd}
    spec:
      serviceAccountName: weft
      priorityClassName: system-node-critical
      hostNetwork: true
      # Some runtimes name a pod's namespace by a process.
      hostPID: true
      # A Service's variables could have the names of settings.
      enableServiceLinks: false
      nodeSelector: {kubernetes.io/os: linux, kubernetes.io/arch: amd64}
      tolerations:
        - operator: Exists
      initContainers:
        - name: prepare
          image: &image weft:0.1.0
          # With the image in a registry of your own: IfNotPresent.
          imagePullPolicy: &pull Never
          command: [weft-kube, prepare]
          env: &node
            - name: WEFT_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          envFrom: &settings
            - configMapRef: {name: weft, optional: true}
          securityContext: &modest
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # The folders of CNI are not root's on every host.
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
            seLinuxOptions: {type: spc_t}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/weft}
            - {name: secret, mountPath: /etc/weft-secret, readOnly: true}
            - {name: cni-programs, mountPath: /host/cni/bin}
            - {name: cni-lists, mountPath: /host/cni/net.d, readOnly: true}
      containers:
        - name: weftd
          image: *image
          imagePullPolicy: *pull
          command: [weftd, --config, /etc/weft/weft.toml]
          securityContext: {privileged: true}
          # No limits: all frames of the node's pods pass through this container.
          resources:
            requests: {cpu: 250m, memory: 200Mi}
          readinessProbe:
            exec: {command: [weft-kube, ready]}
            periodSeconds: 5
            timeoutSeconds: 5
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/weft, readOnly: true}
            - {name: secret, mountPath: /etc/weft-secret, readOnly: true}
            - {name: socket, mountPath: /run/weft}
            - {name: store, mountPath: /var/lib/weft}
            - {name: namespaces, mountPath: /run/netns, mountPropagation: HostToContainer}
        - name: weft-kube
          image: *image
          imagePullPolicy: *pull
          command: [weft-kube, follow]
          env: *node
          envFrom: *settings
          securityContext: *modest
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: socket, mountPath: /run/weft}
            - {name: cni-lists, mountPath: /host/cni/net.d}
      volumes:
        - {name: config, emptyDir: {}}
        # Mode 0400: weftd takes no password that others can read.
        - {name: secret, secret: {secretName: weft, optional: true, defaultMode: 256}}
        - {name: socket, hostPath: {path: /run/weft, type: DirectoryOrCreate}}
        - {name: store, hostPath: {path: /var/lib/weft, type: DirectoryOrCreate}}
        - {name: namespaces, hostPath: {path: /run/netns, type: DirectoryOrCreate}}
        - {name: cni-programs, hostPath: {path: /opt/cni/bin, type: DirectoryOrCreate}}
        - {name: cni-lists, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}

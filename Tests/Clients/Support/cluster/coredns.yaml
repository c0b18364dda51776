# SPDX-License-Identifier: Apache-2.0
#
# The DNS of the cluster in `kubernetes-services`, with a node port for clients outside.
apiVersion: v1
kind: ServiceAccount
metadata: {name: coredns, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: coredns}
rules:
  - {apiGroups: [""], resources: [namespaces, pods, services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: coredns}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: coredns}
subjects:
  - {kind: ServiceAccount, name: coredns, namespace: kube-system}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns, namespace: kube-system}
data:
  # kube-proxy leaves UDP flows with a terminating pod until three readiness probes have failed,
  # which takes up to 6 s. CoreDNS has to answer for longer.
  Corefile: |
    .:53 {
      health {
        lameduck 10s
      }
      ready
      kubernetes cluster.local
    }
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: coredns, namespace: kube-system}
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxUnavailable: 1}
  selector:
    matchLabels: {app: coredns}
  template:
    metadata:
      labels: {app: coredns}
    spec:
      serviceAccountName: coredns
      dnsPolicy: Default
      containers:
        - name: coredns
          image: "coredns:1"
          imagePullPolicy: Never
          command: [/coredns, -conf, /etc/coredns/Corefile]
          readinessProbe:
            httpGet: {port: 8181, path: /ready}
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - {name: config, mountPath: /etc/coredns}
      volumes:
        - {name: config, configMap: {name: coredns}}
---
apiVersion: v1
kind: Service
metadata: {name: kube-dns, namespace: kube-system}
spec:
  type: NodePort
  clusterIP: 10.96.0.10
  ipFamilyPolicy: PreferDualStack
  selector: {app: coredns}
  ports:
    - {name: udp, port: 53, nodePort: 30053, protocol: UDP}
    - {name: tcp, port: 53, nodePort: 30053}

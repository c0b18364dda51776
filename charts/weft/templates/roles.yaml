apiVersion: v1
kind: ServiceAccount
metadata: {name: weft, namespace: {{ .Release.Namespace }}}
---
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
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: weft}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weft}
subjects:
  - {kind: ServiceAccount, name: weft, namespace: {{ .Release.Namespace }}}

# Weft's pods fill this in: the cluster's range, and whether it is divided. It starts empty, so that
# they need no right to create objects.
apiVersion: v1
kind: ConfigMap
metadata: {name: weft-network, namespace: {{ .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weft-network, namespace: {{ .Release.Namespace }}}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [weft-network], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weft-network, namespace: {{ .Release.Namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weft-network}
subjects:
  - {kind: ServiceAccount, name: weft, namespace: {{ .Release.Namespace }}}

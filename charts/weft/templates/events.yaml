# Each pod reports the problems of its node as Events on itself.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weft-events, namespace: {{ .Release.Namespace }}}
rules:
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weft-events, namespace: {{ .Release.Namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weft-events}
subjects:
  - {kind: ServiceAccount, name: weft, namespace: {{ .Release.Namespace }}}

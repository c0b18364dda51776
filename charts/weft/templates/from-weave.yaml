{{- define "weft.hook" -}}
name: weft-from-weave
annotations:
  helm.sh/hook: pre-install,pre-upgrade
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- if and .Values.fromWeave (not .Values.remove) -}}
# One Job ties Weave Net's pods to a label of their Nodes. Helm deletes its rights afterwards.
apiVersion: v1
kind: ServiceAccount
metadata:
  namespace: {{ .Release.Namespace }}
  {{- include "weft.hook" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  {{- include "weft.hook" . | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [weave-net], verbs: [get, patch]}
  - {apiGroups: [""], resources: [nodes, pods], verbs: [list]}
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  {{- include "weft.hook" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weft-from-weave}
subjects:
  - {kind: ServiceAccount, name: weft-from-weave, namespace: {{ .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  namespace: {{ .Release.Namespace }}
  {{- include "weft.hook" . | nindent 2 }}
    helm.sh/hook-weight: "1"
spec:
  backoffLimit: 2
  template:
    spec:
      serviceAccountName: weft-from-weave
      restartPolicy: Never
      hostNetwork: true
      enableServiceLinks: false
      {{- include "weft.placement" . | nindent 6 }}
      containers:
        - name: confine-weave
          {{- include "weft.image" . | nindent 10 }}
          command: [weft-kube, confine-weave]
          {{- include "weft.modest" . | nindent 10 }}
          terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{- define "weft.image" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* The variables that follow from the values. */}}
{{- define "weft.settings" -}}
{{- $all := dict "WEFT_KEEP_SOURCE" .Values.keepSource }}
{{- if .Values.useKeys }}
{{- $_ := set $all "WEFT_USE_KEYS" true }}
{{- end }}
{{- if has (toString .Values.encryption) (list "true" "false") }}
{{- $_ := set $all "WEFT_ENCRYPTION" .Values.encryption }}
{{- end }}
{{- with .Values.trustedSubnets }}
{{- $_ := set $all "WEFT_TRUSTED_SUBNETS" (join "," .) }}
{{- end }}
{{- if .Values.ipv6Prefix }}
{{- $_ := set $all "WEFT_IPV6_PREFIX" .Values.ipv6Prefix }}
{{- end }}
{{- if .Values.replaceKubeProxy }}
{{- $_ := required "replaceKubeProxy needs apiServer.host" .Values.apiServer.host }}
{{- $_ := set $all "WEFT_REPLACE_KUBE_PROXY" true }}
{{- end }}
{{- if .Values.apiServer.host }}
{{- $_ := set $all "KUBERNETES_SERVICE_HOST" .Values.apiServer.host }}
{{- $_ := set $all "KUBERNETES_SERVICE_PORT" .Values.apiServer.port }}
{{- end }}
{{- range $name, $value := mergeOverwrite $all .Values.settings }}
  {{ $name }}: {{ toJson $value | trimAll "\"" | quote }}
{{- end }}
{{- end }}

{{/* What weft-kube reads; further entries of `env` may follow. */}}
{{- define "weft.environment" -}}
envFrom:
  - configMapRef: {name: weft-chart}
  - configMapRef: {name: weft, optional: true}
env:
  - {name: WEFT_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
  - {name: WEFT_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
  - {name: WEFT_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: WEFT_POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
  - {name: WEFT_CPU_SHARE, value: "{{ int .Values.cpuShare }}"}
  {{- if .Values.fromWeave }}
  - {name: WEFT_FROM_WEAVE, value: "true"}
  {{- end }}
  # The probes ask there.
  - {name: WEFT_METRICS_ADDRESS, value: "{{ .Values.metrics.address }}:{{ .Values.metrics.port }}"}
{{- end }}

{{- define "weft.modest" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  # The folders of CNI are not root's on every host.
  capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
  seLinuxOptions: {type: spc_t}
{{- end }}

{{/* Only a command can tell this pod from the one before it, which has the same ports. */}}
{{- define "weft.startupProbe" -}}
# It may wait for other nodes for as long as they take.
startupProbe:
  exec: {command: [weft-kube, ready]}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 1000000
{{- end }}

{{- define "weft.placement" -}}
nodeSelector: {{ toJson .Values.nodeSelector }}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}]
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

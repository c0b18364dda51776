{{- /* `helm upgrade --reuse-values` keeps the defaults of 0.7.0, whose requests evict pods. */ -}}
{{- if not (hasKey .Values "cpuShare") }}
{{- $weftd := dict "requests" (dict "cpu" "250m" "memory" "236Mi") }}
{{- $weftKube := dict "requests" (dict "cpu" "10m" "memory" "64Mi") }}
{{- if deepEqual .Values.resources (dict "weftd" $weftd "weftKube" $weftKube) }}
{{- $_ := set .Values "resources" (dict "weftd" dict "weftKube" dict) }}
{{- $_ := set .Values "cpuShare" 260 }}
{{- end }}
{{- end -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft
  namespace: {{ .Release.Namespace }}
  labels: {app.kubernetes.io/name: weft}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: weft}
  {{- if .Values.remove }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 0, maxUnavailable: 100%}
  {{- else }}
  updateStrategy:
    type: RollingUpdate
    {{- if .Values.surge }}
    # The new weftd starts beside the old one, and takes its place when it is ready.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    {{- else }}
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
    {{- end }}
  # Time for a pod that fails to show it, before the next node gets one.
  minReadySeconds: 5
  {{- end }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: weft
        {{- if .Values.remove }}
        app.kubernetes.io/component: removal
        {{- end }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: {{ ternary "rest" "weftd" .Values.remove }}
        # Pods read their settings when they start.
        checksum/settings: {{ include "weft.settings" . | adler32sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: weft
      priorityClassName: {{ .Values.priorityClassName | quote }}
      hostNetwork: true
      # Some runtimes name a pod's namespace by a process.
      hostPID: true
      # A Service's variables could have the names of settings.
      enableServiceLinks: false
      {{- include "weft.placement" . | nindent 6 }}
      {{- if .Values.remove }}
      initContainers:
        - name: remove
          {{- include "weft.image" . | nindent 10 }}
          command: [weft-kube, remove]
          {{- include "weft.environment" . | nindent 10 }}
          securityContext: {privileged: true}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/weft}
            - {name: secret, mountPath: /etc/weft-secret, readOnly: true}
            - {name: socket, mountPath: /run/weft}
            - {name: store, mountPath: /var/lib/weft}
            - {name: keys, mountPath: /var/lib/weft-keys}
            - {name: namespaces, mountPath: /run/netns, mountPropagation: HostToContainer}
            - {name: cni-programs, mountPath: /host/cni/bin}
            - {name: cni-lists, mountPath: /host/cni/net.d}
      containers:
        # The pod is ready when its node is clean.
        - name: rest
          {{- include "weft.image" . | nindent 10 }}
          command: [weft-kube, rest]
          {{- include "weft.modest" . | nindent 10 }}
      {{- else }}
      {{- $probe := printf "host: 127.0.0.1, port: %d" (int .Values.metrics.port) }}
      initContainers:
        - name: prepare
          {{- include "weft.image" . | nindent 10 }}
          command: [weft-kube, prepare]
          {{- include "weft.environment" . | nindent 10 }}
          {{- include "weft.modest" . | nindent 10 }}
          {{- if .Values.cpuShare }}
          # A limit takes the pod out of the class BestEffort, which has no CPU on a busy node.
          resources: {requests: {cpu: "0"}, limits: {cpu: "1"}}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/weft}
            - {name: secret, mountPath: /etc/weft-secret, readOnly: true}
            - {name: store, mountPath: /var/lib/weft}
            - {name: keys, mountPath: /var/lib/weft-keys}
            - {name: cni-programs, mountPath: /host/cni/bin}
            - {name: cni-lists, mountPath: /host/cni/net.d, readOnly: true}
            - {name: socket, mountPath: /run/weft, readOnly: true}
            {{- if .Values.cpuShare }}
            - {name: cgroups, mountPath: /host/cgroup}
            {{- end }}
      containers:
        # The Service weft-metrics names its port: here that would keep a second pod off the node.
        - name: weftd
          {{- include "weft.image" . | nindent 10 }}
          {{- if .Values.fromWeave }}
          command: [weft-kube, replace-weave]
          {{- include "weft.environment" . | nindent 10 }}
          {{- else }}
          command: [weftd, --config, /etc/weft/weft.toml, --rolling]
          env:
          {{- end }}
            - {name: WEFT_READY_FILE, value: /run/probes/weftd}
          securityContext: {privileged: true}
          resources: {{ toJson .Values.resources.weftd }}
          {{- include "weft.startupProbe" . | nindent 10 }}
          readinessProbe:
            httpGet: {path: /readyz/rollout, {{ $probe }}}
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, {{ $probe }}}
            periodSeconds: 20
            timeoutSeconds: 10
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- if .Values.fromWeave }}
            - {name: config, mountPath: /etc/weft}
            - {name: cni-programs, mountPath: /host/cni/bin, readOnly: true}
            - {name: cni-lists, mountPath: /host/cni/net.d}
            - {name: cni-cache, mountPath: /host/cni/cache, readOnly: true}
            {{- else }}
            - {name: config, mountPath: /etc/weft, readOnly: true}
            {{- end }}
            - {name: secret, mountPath: /etc/weft-secret, readOnly: true}
            - {name: socket, mountPath: /run/weft}
            - {name: store, mountPath: /var/lib/weft}
            - {name: keys, mountPath: /var/lib/weft-keys}
            - {name: namespaces, mountPath: /run/netns, mountPropagation: HostToContainer}
            - {name: probes, mountPath: /run/probes}
        - name: weft-kube
          {{- include "weft.image" . | nindent 10 }}
          command: [weft-kube, follow]
          {{- include "weft.environment" . | nindent 10 }}
            - {name: WEFT_READY_FILE, value: /run/probes/weft-kube}
          {{- include "weft.modest" . | nindent 10 }}
          resources: {{ toJson .Values.resources.weftKube }}
          {{- include "weft.startupProbe" . | nindent 10 }}
          readinessProbe:
            httpGet: {path: /readyz/kubernetes, {{ $probe }}}
            timeoutSeconds: 5
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/weft}
            - {name: socket, mountPath: /run/weft}
            - {name: cni-programs, mountPath: /host/cni/bin, readOnly: true}
            - {name: cni-lists, mountPath: /host/cni/net.d}
            - {name: probes, mountPath: /run/probes}
            {{- if .Values.cpuShare }}
            - {name: cgroups, mountPath: /host/cgroup}
            {{- end }}
      {{- end }}
      volumes:
        - {name: config, emptyDir: {}}
        - {name: probes, emptyDir: {}}
        # Mode 0400: weftd takes no password that others can read.
        - name: secret
          secret: {secretName: {{ .Values.passwordSecret }}, optional: true, defaultMode: 256}
        - {name: socket, hostPath: {path: /run/weft, type: DirectoryOrCreate}}
        - {name: store, hostPath: {path: /var/lib/weft, type: DirectoryOrCreate}}
        - {name: keys, hostPath: {path: /var/lib/weft-keys, type: DirectoryOrCreate}}
        - {name: namespaces, hostPath: {path: /run/netns, type: DirectoryOrCreate}}
        - {name: cni-programs, hostPath: {path: {{ .Values.cni.binDir }}, type: DirectoryOrCreate}}
        - {name: cni-lists, hostPath: {path: {{ .Values.cni.confDir }}, type: DirectoryOrCreate}}
        {{- if .Values.fromWeave }}
        - {name: cni-cache, hostPath: {path: /var/lib/cni, type: DirectoryOrCreate}}
        {{- end }}
        {{- if .Values.cpuShare }}
        - {name: cgroups, hostPath: {path: /sys/fs/cgroup, type: Directory}}
        {{- end }}

{{- if ne .Values.metrics.address "127.0.0.1" -}}
apiVersion: v1
kind: Service
metadata:
  name: weft-metrics
  namespace: {{ .Release.Namespace }}
  labels: {app.kubernetes.io/name: weft}
  annotations: {prometheus.io/scrape: "true", prometheus.io/port: "{{ .Values.metrics.port }}"}
spec:
  clusterIP: None
  # The metrics of a pod that is not ready say why.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: weft}
  ports:
    - {name: metrics, port: {{ .Values.metrics.port }}}
{{- if .Values.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: weft
  namespace: {{ .Release.Namespace }}
  labels: {{ toJson .Values.metrics.serviceMonitor.labels }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: weft}
  endpoints:
    - port: metrics
      relabelings: [{sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}]
{{- end }}
{{- else if .Values.metrics.serviceMonitor.enabled }}
{{- fail "metrics.serviceMonitor needs metrics.address 0.0.0.0" }}
{{- end }}

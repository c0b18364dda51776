# Settings of your own go into a ConfigMap named weft, and take the place of these.
apiVersion: v1
kind: ConfigMap
metadata: {name: weft-chart, namespace: {{ .Release.Namespace }}}
data:
  {{- include "weft.settings" . }}

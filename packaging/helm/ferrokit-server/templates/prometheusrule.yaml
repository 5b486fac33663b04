{{- if .Values.metrics.prometheusRule.enabled }}
{{- $own := printf `job="%s-headless", namespace="%s"` (include "ferrokit.name" .) .Release.Namespace }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "ferrokit.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ferrokit.labels" . | nindent 4 }}
    {{- with .Values.metrics.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/alerts.yaml" | replace `job=~".*ferrokit.*"` $own | fromYaml | toYaml | nindent 2 }}
{{- end }}

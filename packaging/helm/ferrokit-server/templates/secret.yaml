{{- if .Values.auth.password }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "ferrokit.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ferrokit.labels" . | nindent 4 }}
data:
  password: {{ .Values.auth.password | b64enc | quote }}
{{- end }}

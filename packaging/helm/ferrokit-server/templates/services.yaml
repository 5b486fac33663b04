# Gives each pod its name, for replication and for Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ferrokit.name" . }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ferrokit.labels" . | nindent 4 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - name: redis
      port: {{ int .Values.port }}
      targetPort: redis
    - name: metrics
      port: {{ int .Values.metrics.port }}
      targetPort: metrics
  selector:
    {{- include "ferrokit.selector" . | nindent 4 }}
---
# For writes, and for reads that must see them.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ferrokit.name" . }}-primary
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ferrokit.labels" . | nindent 4 }}
    app.kubernetes.io/component: primary
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  ports:
    - name: redis
      port: {{ int .Values.port }}
      targetPort: redis
  selector:
    {{- include "ferrokit.selector" . | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ include "ferrokit.primary" . }}
---
# For reads that may be stale: the replicas, and the primary too.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ferrokit.name" . }}-read
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ferrokit.labels" . | nindent 4 }}
    app.kubernetes.io/component: read
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  ports:
    - name: redis
      port: {{ int .Values.port }}
      targetPort: redis
  selector:
    {{- include "ferrokit.selector" . | nindent 4 }}

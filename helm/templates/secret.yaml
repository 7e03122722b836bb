{{- include "fastpaca.check" . }}
{{- include "fastpaca.checkAccess" . }}
{{- if not .Values.auth.existingSecret }}
{{- /* Generated once: what the cluster has already goes before a new one, and a given value before both. */}}
{{- $found := (lookup "v1" "Secret" .Release.Namespace (include "fastpaca.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "fastpaca.name" . }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
  annotations:
    # Volumes are kept when the release is deleted, and their members need this secret.
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- if .Values.auth.enabled }}
  api-key: {{ .Values.auth.apiKey | b64enc | default (index $found "api-key") | default (randAlphaNum 40 | b64enc) | quote }}
  {{- end }}
  cluster-secret: {{ .Values.auth.clusterSecret | b64enc | default (index $found "cluster-secret") | default (randAlphaNum 40 | b64enc) | quote }}
{{- end }}
{{- if .Values.metrics.token }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "fastpaca.name" . }}-metrics
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
type: Opaque
data:
  metrics-token: {{ .Values.metrics.token | b64enc | quote }}
{{- end }}
{{- if .Values.archiver.databaseUrl }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "fastpaca.databaseSecret" . }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
type: Opaque
data:
  DATABASE_URL: {{ .Values.archiver.databaseUrl | b64enc | quote }}
{{- end }}
{{- range $name := list "upstream" "anthropic" "embedding" }}
{{- with (get $.Values $name | default dict).key }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "fastpaca.name" $ }}-{{ $name }}
  labels: {{- include "fastpaca.labels" $ | nindent 4 }}
type: Opaque
data:
  {{ $name }}-key: {{ . | b64enc | quote }}
{{- end }}
{{- end }}

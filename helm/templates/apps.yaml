{{- /* The pods have no checksum of it: the members read the file again when it changes. */}}
{{- with .Values.apps }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fastpaca.name" $ }}-apps
  labels: {{- include "fastpaca.labels" $ | nindent 4 }}
data:
  apps.json: | {{- toPrettyJson . | nindent 4 }}
{{- end }}

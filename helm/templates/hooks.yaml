{{- $name := include "fastpaca.name" . }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels: {{- include "fastpaca.hookLabels" . | nindent 4 }}
  annotations: {{- merge (dict "helm.sh/hook" "test") (.Values.podAnnotations | default dict) | toYaml | nindent 4 }}
spec: {{- include "fastpaca.hookPod" (merge (dict "args" (list "test")) .) | nindent 2 }}
{{- if gt (lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int) (int .Values.replicas) }}
{{- /* Not the Service: it also leads to the members that this Job removes. */}}
{{- $urls := list }}
{{- range until (int .Values.replicas) }}
{{- $urls = append $urls (printf "%s://%s-%d.%s:4000" (include "fastpaca.scheme" $ | lower) $name . (include "fastpaca.peersHost" $)) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "fastpaca.hookLabels" . | nindent 8 }}
      annotations: {{- .Values.podAnnotations | default dict | toYaml | nindent 8 }}
    spec: {{- include "fastpaca.hookPod" (merge (dict "args" (list "scale-down" $name (toString .Values.replicas)) "url" (join "," $urls)) .) | nindent 6 }}
{{- end }}
{{- if and .Values.networkPolicy.enabled (.Values.networkPolicy.egress | default dict).enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-hooks
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "fastpaca.hookLabels" . | nindent 6 }}
  policyTypes: [Egress]
  egress: {{- include "fastpaca.egress" . | nindent 4 }}
{{- end }}

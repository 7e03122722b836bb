{{- if .Values.metrics.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "fastpaca.name" . }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
    {{- with .Values.metrics.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # The headless Service lists every member once, also those that are not ready.
  selector:
    matchLabels: {{- include "fastpaca.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
      {{- if .Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ include "fastpaca.peersHost" . }}
        ca: {secret: {name: {{ .Values.tls.existingSecret }}, key: ca.crt}}
        {{- if or .Values.metrics.serviceMonitor.clientSecret (include "fastpaca.needsClientCertificate" .) }}
        {{- $client := .Values.metrics.serviceMonitor.clientSecret | default .Values.tls.existingSecret }}
        cert: {secret: {name: {{ $client | quote }}, key: tls.crt}}
        keySecret: {name: {{ $client | quote }}, key: tls.key}
        {{- end }}
      {{- end }}
      {{- if .Values.metrics.token }}
      authorization:
        credentials: {name: {{ include "fastpaca.name" . }}-metrics, key: metrics-token}
      {{- end }}
      relabelings:
        # Alerts expect this job name for every release.
        - {targetLabel: job, replacement: fastpaca}
        # A member keeps its name, while its address changes with every pod.
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.metrics.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "fastpaca.name" . }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
    {{- with .Values.metrics.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
{{- $alerts := .Files.Get "files/alerts.yml" | fromYaml }}
{{- /* The Operator gives the targets of a ServiceMonitor these labels. Other targets may lack them. */}}
{{- if .Values.metrics.serviceMonitor.enabled }}
  {{- $all := `job="fastpaca"` }}
  {{- $own := printf "%s,namespace=%q,service=%q" $all .Release.Namespace (include "fastpaca.peers" .) }}
  {{- range $rule := (first $alerts.groups).rules }}
    {{- $expr := replace $all $own $rule.expr }}
    {{- /* Only the chart knows of members that never started. */}}
    {{- if eq $rule.alert "FastpacaMembersMissing" }}
      {{- $expr = printf "%s\nor count by (job, cluster, namespace, service) (up{%s}) < %d" $expr $own (int $.Values.replicas) }}
      {{- $expr = printf "%s\nor 0 * absent(up{%s})" $expr $own }}
    {{- end }}
    {{- $_ := set $rule "expr" $expr }}
  {{- end }}
{{- end }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- if .Values.metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fastpaca.name" . }}-dashboard
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  fastpaca.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}

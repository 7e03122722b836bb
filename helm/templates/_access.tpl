{{- /* Keys, JWTs, tenants, audit, applications and the upstream. After `helm upgrade --reuse-values` from an older chart, these values are absent. */ -}}

{{- /* The variables that are not secret, as a YAML map. */ -}}
{{- define "fastpaca.accessVariables" -}}
{{- $jwt := .Values.auth.jwt | default dict }}
{{- $isDecided := or (include "fastpaca.needsClientCertificate" .) (hasKey (.Values.config | default dict) "FASTPACA_OPEN") }}
{{- if and (include "fastpaca.isOpen" .) (not $isDecided) }}
FASTPACA_OPEN: "true"
{{- end }}
{{- if .Values.auth.keysSecret }}
FASTPACA_KEYS_FILE: /keys/keys.json
{{- end }}
{{- if .Values.apps }}
FASTPACA_APPS_FILE: /apps/apps.json
{{- end }}
{{- if $jwt.jwksSecret }}
FASTPACA_JWT_JWKS: /jwks/jwks.json
{{- else if $jwt.jwksUrl }}
FASTPACA_JWT_JWKS: {{ $jwt.jwksUrl | quote }}
{{- end }}
{{- with $jwt.issuer }}
FASTPACA_JWT_ISSUER: {{ . | quote }}
{{- end }}
{{- with $jwt.audience }}
FASTPACA_JWT_AUDIENCE: {{ . | quote }}
{{- end }}
{{- range $name, $value := pick $jwt "contexts" "tenant" "rights" }}
{{- with $value }}
FASTPACA_JWT_{{ upper $name }}: {{ . | quote }}
{{- end }}
{{- end }}
{{- with .Values.tenantLimits }}
FASTPACA_TENANT_LIMITS: {{ toJson . | quote }}
{{- end }}
{{- with .Values.corsOrigins }}
FASTPACA_CORS_ORIGINS: {{ join "," . | quote }}
{{- end }}
{{- if (.Values.audit | default dict).enabled }}
FASTPACA_AUDIT: stdout
{{- end }}
{{- with (.Values.upstream | default dict).url }}
FASTPACA_UPSTREAM_URL: {{ . | quote }}
{{- end }}
{{- with (.Values.anthropic | default dict).url }}
FASTPACA_ANTHROPIC_URL: {{ . | quote }}
{{- end }}
{{- with (.Values.upstream | default dict).headers }}
FASTPACA_UPSTREAM_HEADERS: {{ join "," . | quote }}
{{- end }}
{{- with (.Values.upstream | default dict).summaryModel }}
FASTPACA_SUMMARY_MODEL: {{ . | quote }}
{{- end }}
{{- with (.Values.embedding | default dict).model }}
FASTPACA_EMBEDDING_MODEL: {{ . | quote }}
{{- end }}
{{- with (.Values.embedding | default dict).url }}
FASTPACA_EMBEDDING_URL: {{ . | quote }}
{{- end }}
{{- with (.Values.embedding | default dict).queryPrefix }}
FASTPACA_EMBEDDING_QUERY_PREFIX: {{ . | quote }}
{{- end }}
{{- with (.Values.embedding | default dict).passagePrefix }}
FASTPACA_EMBEDDING_PASSAGE_PREFIX: {{ . | quote }}
{{- end }}
{{- end }}

{{- define "fastpaca.isOpen" -}}
{{- $jwt := .Values.auth.jwt | default dict }}
{{- $given := pick (.Values.config | default dict) "FASTPACA_KEYS_FILE" "FASTPACA_JWT_SECRET" "FASTPACA_JWT_JWKS" }}
{{- if not (or .Values.auth.enabled .Values.auth.keysSecret $jwt.existingSecret $jwt.jwksUrl $jwt.jwksSecret $given) }}true{{ end }}
{{- end }}

{{- /* Takes a URL. */ -}}
{{- define "fastpaca.port" -}}
{{- $url := urlParse . }}
{{- regexFind ":[0-9]+$" $url.host | trimPrefix ":" | default (eq $url.scheme "https" | ternary "443" "80") }}
{{- end }}

{{- define "fastpaca.checkAccess" -}}
{{- $jwt := .Values.auth.jwt | default dict }}
{{- $config := .Values.config | default dict }}
{{- if and $jwt.jwksUrl $jwt.jwksSecret }}{{ fail "give auth.jwt.jwksUrl or auth.jwt.jwksSecret, not both" }}{{ end }}
{{- if and (or $jwt.issuer $jwt.audience $jwt.contexts $jwt.tenant $jwt.rights) (not (or $jwt.existingSecret $jwt.jwksUrl $jwt.jwksSecret)) }}{{ fail "auth.jwt.contexts, tenant, rights, issuer and audience need auth.jwt.existingSecret, jwksUrl or jwksSecret" }}{{ end }}
{{- if and (or $jwt.existingSecret $jwt.jwksUrl $jwt.jwksSecret) (not (or $jwt.audience $config.FASTPACA_JWT_AUDIENCE .Values.configSecrets)) }}{{ fail "set auth.jwt.audience to the claim aud of your tokens, or to \"*\" to accept those of other applications too" }}{{ end }}
{{- if and $jwt.existingSecret (hasKey $config "FASTPACA_JWT_SECRET") }}{{ fail "give auth.jwt.existingSecret or config.FASTPACA_JWT_SECRET, not both" }}{{ end }}
{{- /* Secrets of configSecrets may have a URL, or keys. */}}
{{- range $name := list "upstream" "anthropic" "embedding" }}
{{- $server := get $.Values $name | default dict }}
{{- if and $server.key $server.existingSecret }}{{ fail (printf "give %s.key or %s.existingSecret, not both" $name $name) }}{{ end }}
{{- if and (or $server.key $server.existingSecret) (not $.Values.configSecrets) }}
{{- if not $server.url }}{{ fail (printf "%s.key and existingSecret need %s.url" $name $name) }}{{ end }}
{{- if include "fastpaca.isOpen" $ }}{{ fail (printf "anyone could spend the key of %s.url: set auth.enabled, auth.keysSecret or auth.jwt" $name) }}{{ end }}
{{- end }}
{{- end }}
{{- /* Running members would keep their former file, and none could start again. */}}
{{- range $name, $app := .Values.apps }}
{{- with (($app | default dict).upstream | default dict).key_env }}
{{- if not (or $.Values.configSecrets (hasPrefix "FASTPACA_" .)) }}{{ fail (printf "apps.%s.upstream.key_env needs a Secret with the key %s in configSecrets" $name .) }}{{ end }}
{{- end }}
{{- end }}
{{- $upstream := .Values.upstream | default dict }}
{{- if and (or $upstream.headers $upstream.summaryModel) (not (or $upstream.url (.Values.anthropic | default dict).url .Values.apps .Values.configSecrets)) }}{{ fail "upstream.headers and summaryModel need upstream.url or anthropic.url" }}{{ end }}
{{- if (.Values.embedding | default dict).model }}
{{- if not .Values.archiver.enabled }}{{ fail "embedding.model needs archiver.enabled, and a database with pgvector" }}{{ end }}
{{- if not (or .Values.embedding.url $upstream.url $config.FASTPACA_UPSTREAM_URL .Values.configSecrets) }}{{ fail "embedding.model needs embedding.url or upstream.url" }}{{ end }}
{{- end }}
{{- range $name, $_ := include "fastpaca.accessVariables" . | fromYaml }}
{{- if hasKey $config $name }}{{ fail (printf "another value sets %s already: remove config.%s" $name $name) }}{{ end }}
{{- end }}
{{- end }}

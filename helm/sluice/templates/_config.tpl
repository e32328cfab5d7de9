{{/* The routes and limits of the demo if the values configure nothing besides Redis. Otherwise, it is empty. */}}
{{- define "sluice.demo" -}}
{{- if not (omit .Values.config "redis") -}}
routes:
  - respond: { body: "This is the demo of the Sluice chart.\n" }
    limits: [per-client]
limits:
  per-client: { key: ip, rate: 10/10s }
{{- end -}}
{{- end }}

{{/* The sharing strategy of limits that have none. */}}
{{- define "sluice.defaultSharing" -}}
{{- $secrets := .Values.secrets -}}
{{- if or .Values.redis.enabled (hasKey .Values.config "redis") $secrets.redisUrl (and $secrets.existingSecret $secrets.keys.redisUrl) -}}redis
{{- else -}}random-leaders
{{- end -}}
{{- end }}

{{/* "true" if a limit is shared between instances without Redis, or the configuration has a peers block. */}}
{{- define "sluice.usesPeers" -}}
{{- $default := include "sluice.defaultSharing" . -}}
{{- $sharings := list -}}
{{- range $name, $limit := .Values.config.limits | default (include "sluice.demo" . | fromYaml).limits -}}
{{- $sharings = $limit.sharing | default $default | append $sharings -}}
{{- end -}}
{{- if or (hasKey .Values.config "peers") (without $sharings "local" "redis") -}}
true
{{- end -}}
{{- end }}

{{/* The configuration file: the values, and the settings that the chart adds. Fails if it would have to overwrite a value. */}}
{{- define "sluice.config" -}}
{{- $root := . -}}
{{- $config := merge (deepCopy .Values.config) (include "sluice.demo" . | fromYaml) -}}
{{- $credentials := list -}}
{{- range include "sluice.credentials" . | fromJsonArray -}}{{- $credentials = append $credentials .name -}}{{- end -}}

{{- if hasKey $config "listen" -}}
{{- fail "config.listen: the chart sets it; remove it" -}}
{{- end -}}
{{- if hasKey $config "rateLimitService" -}}
{{- fail "config.rateLimitService: the chart does not support it; use Sluice's image in your envoyproxy/ratelimit manifest instead (docs/guides/replace-envoys-rate-limit-service.md)" -}}
{{- end -}}
{{- $admin := $config.admin | default dict -}}
{{- range $key, $_ := omit $admin "tokens" -}}
{{- fail (printf "config.admin.%s: the chart sets it; remove it%s" $key (ternary " (set secrets.adminToken instead)" "" (eq $key "token"))) -}}
{{- end -}}
{{- range $name, $about := .Values.secrets.adminTokens -}}
{{- $tokens := $admin.tokens | default dict -}}
{{- if hasKey $tokens $name -}}{{- fail (printf "config.admin.tokens.%s: conflicts with secrets.adminTokens.%s; remove one of the two" $name $name) -}}{{- end -}}
{{- $token := dict "token" (printf "${%s}" (include "sluice.adminTokenVariable" $name)) "may" $about.may -}}
{{- $_ := set $admin "tokens" (set $tokens $name $token) -}}
{{- end -}}
{{- include "sluice.checkReferences" $config -}}
{{- /* A listener on [::] accepts clients of both families. */ -}}
{{- $isDualStack := hasSuffix "DualStack" (.Values.service.ipFamilyPolicy | default "") -}}
{{- $_ := set $config "listen" (printf "%s:8080" (ternary "[::]" (include "sluice.everywhere" .) $isDualStack)) -}}
{{- $_ := set $config "admin" (merge (dict "listen" (printf "%s:9088" (include "sluice.everywhere" .)) "token" "${SLUICE_ADMIN_TOKEN}") $admin) -}}
{{- if hasKey $config "forwardAuth" -}}
{{- if hasKey $config.forwardAuth "listen" -}}{{- fail "config.forwardAuth.listen: the chart sets it; remove it" -}}{{- end -}}
{{- $_ := set $config.forwardAuth "listen" (printf "%s:9089" (include "sluice.everywhere" .)) -}}
{{- end -}}
{{- if has "forwardAuthToken" $credentials -}}
{{- if not (hasKey $config "forwardAuth") -}}{{- fail "secrets.forwardAuthToken: is set, but config.forwardAuth is missing" -}}{{- end -}}
{{- /* As in Sluice's own default, proxies may also send the admin token. */ -}}
{{- if not $config.forwardAuth.token -}}{{- $_ := set $config.forwardAuth "token" (list "${SLUICE_FORWARD_AUTH_TOKEN}" "${SLUICE_ADMIN_TOKEN}") -}}{{- end -}}
{{- end -}}

{{- if .Values.persistence.enabled -}}
{{- if hasKey $config "data" -}}{{- fail "config.data: the chart sets it; remove it, or disable persistence" -}}{{- end -}}
{{- $_ := set $config "data" (include "sluice.dataDirectory" .) -}}
{{- end -}}
{{- include "sluice.checkPersistence" . -}}

{{- if not (hasKey $config "workers") -}}{{- $_ := set $config "workers" (include "sluice.workers" . | int) -}}{{- end -}}

{{- /* A service balances connections, so new pods get requests only when clients reconnect. */ -}}
{{- $server := $config.server | default dict -}}
{{- if not (hasKey $server "maxConnectionAge") -}}{{- $_ := set $config "server" (set $server "maxConnectionAge" "30s") -}}{{- end -}}

{{- if not (hasKey $config "shutdownTimeout") -}}
{{- with include "sluice.llmShutdownTimeout" . -}}{{- $_ := set $config "shutdownTimeout" . -}}{{- end -}}
{{- end -}}

{{- include "sluice.addTls" (dict "root" . "config" $config) -}}
{{- include "sluice.addRedis" (dict "root" . "config" $config "credentials" $credentials) -}}
{{- if and $config.etcd (not $config.etcd.keyPrefix) -}}
{{- fail "config.etcd.keyPrefix: is required; name it after your application. Releases with the same prefix treat each other's pods as peers, which breaks their limits." -}}
{{- end -}}
{{- if has "etcdPassword" $credentials -}}
{{- if not $config.etcd -}}{{- fail "secrets.etcdPassword: is set, but config.etcd is missing" -}}{{- end -}}
{{- if not $config.etcd.password -}}{{- $_ := set $config.etcd "password" "${SLUICE_ETCD_PASSWORD}" -}}{{- end -}}
{{- end -}}
{{- if include "sluice.usesPeers" . -}}
{{- include "sluice.addPeers" (dict "root" . "config" $config "credentials" $credentials) -}}
{{- end -}}
{{- toYaml $config -}}
{{- end }}

{{/* The settings whose change replaces the pods, as JSON. */}}
{{- define "sluice.restartConfig" -}}
{{- $config := include "sluice.config" . | fromYaml -}}
{{- /* Matters only at the start, so that scaling restarts no pods. */ -}}
{{- if $config.redis -}}{{- $_ := unset $config.redis "instances" -}}{{- end -}}
{{- /* Sluice can reload upstreams, but a changed ConfigMap reaches the pods too late for helm test. */ -}}
{{- $result := pick $config "upstreams" -}}
{{- range include "sluice.restartSettings" . | fromJsonArray -}}{{- $_ := set $result . (get $config .) -}}{{- end -}}
{{- /* A reload applies the rest of tls. */ -}}
{{- with ($config.tls).redirect -}}{{- $_ := set $result "tls.redirect" . -}}{{- end -}}
{{- toJson $result -}}
{{- end }}

{{/* A CPU quantity of Kubernetes in millicores: 500 for 500m, "0.5" and 0.5. */}}
{{- define "sluice.millicores" -}}
{{- $cpu := toString . -}}
{{- ternary (trimSuffix "m" $cpu | int) (mulf $cpu 1000 | int) (hasSuffix "m" $cpu) -}}
{{- end }}

{{/* Number of workers in a pod: config.workers, or one for each core of the CPU limit, rounded up. */}}
{{- define "sluice.workers" -}}
{{- $given := .Values.config.workers | default "" | toString -}}
{{- if not $given -}}
{{- divf (include "sluice.millicores" (((.Values.resources).limits).cpu | default 1)) 1000 | ceil | int -}}
{{- else if regexMatch "^\\d+$" $given -}}{{- $given -}}
{{- else -}}
{{- fail (printf "config.workers: the chart cannot resolve %s; set a number, or remove it to use resources.limits.cpu" $given) -}}
{{- end -}}
{{- end }}

{{/* Fails if a route uses an unknown upstream or limit, because the first new pod would not start. Only Sluice can resolve ${NAME}. */}}
{{- define "sluice.checkReferences" -}}
{{- range $i, $route := .routes -}}
{{- include "sluice.checkRoute" (dict "config" $ "route" $route "path" (printf "config.routes[%d]" $i)) -}}
{{- end -}}
{{- end }}

{{/* Checks the references of one route, and of the alternative routes in its `otherwise`: dict "config" … "route" … "path" (for messages). */}}
{{- define "sluice.checkRoute" -}}
{{- $upstreams := .config.upstreams | default dict -}}
{{- with .route.upstream -}}
{{- if not (or (hasKey $upstreams .) (contains "${" .)) -}}
{{- fail (printf "%s.upstream: upstream %q does not exist in config.upstreams (defined: %s)" $.path . (keys $upstreams | sortAlpha | join ", ")) -}}
{{- end -}}
{{- end -}}
{{- range $i, $written := .route.limits -}}
{{- $entry := ternary (dict "limit" $written) $written (kindIs "string" $written) -}}
{{- if not (or (hasKey ($.config.limits | default dict) $entry.limit) (contains "${" $entry.limit)) -}}
{{- fail (printf "%s.limits: limit %q does not exist in config.limits" $.path $entry.limit) -}}
{{- end -}}
{{- with $entry.otherwise -}}
{{- include "sluice.checkRoute" (dict "config" $.config "route" . "path" (printf "%s.limits[%d].otherwise" $.path $i)) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* The directory of the mounted certificate. */}}
{{- define "sluice.tlsDirectory" -}}/etc/sluice-tls{{- end }}

{{- define "sluice.addTls" -}}
{{- $tls := .config.tls | default dict -}}
{{- if .root.Values.tls.secretName -}}
{{- if $tls.certificates -}}{{- fail "config.tls.certificates: conflicts with tls.secretName; remove one of the two" -}}{{- end -}}
{{- $directory := include "sluice.tlsDirectory" .root -}}
{{- $_ := set $tls "certificates" (list (dict "cert" (printf "%s/tls.crt" $directory) "key" (printf "%s/tls.key" $directory))) -}}
{{- $_ := set .config "tls" $tls -}}
{{- else if and (hasKey .config "tls") (not $tls.certificates) -}}
{{- fail "config.tls: has no certificate; set tls.secretName or config.tls.certificates" -}}
{{- end -}}
{{- end }}

{{- define "sluice.addRedis" -}}
{{- $config := .config -}}
{{- $given := $config.redis | default dict -}}
{{- $servers := list -}}
{{- range list "url" "cluster" "sentinel" -}}{{- if hasKey $given . -}}{{- $servers = append $servers . -}}{{- end -}}{{- end -}}
{{- if .root.Values.redis.enabled -}}
{{- if $servers -}}{{- fail (printf "config.redis.%s: conflicts with redis.enabled, which creates a Redis; remove one of the two" (first $servers)) -}}{{- end -}}
{{- if has "redisUrl" .credentials -}}{{- fail "secrets.redisUrl: conflicts with redis.enabled, which creates a Redis; remove one of the two" -}}{{- end -}}
{{- $_ := set $given "url" (printf "redis://%s-redis:6379" (include "sluice.fullname" .root)) -}}
{{- /* No other application uses this Redis, but `registry: redis` requires an explicit prefix. */ -}}
{{- if not $given.keyPrefix -}}{{- $_ := set $given "keyPrefix" "sluice" -}}{{- end -}}
{{- else if has "redisUrl" .credentials -}}
{{- if without $servers "url" -}}{{- fail (printf "config.redis.%s: conflicts with the Redis URL in secrets; remove one of the two" (first (without $servers "url"))) -}}{{- end -}}
{{- if not $given.url -}}{{- $_ := set $given "url" "${SLUICE_REDIS_URL}" -}}{{- end -}}
{{- else if and (hasKey $config "redis") (not $servers) -}}
{{- fail "config.redis: set url, cluster or sentinel (or secrets.redisUrl, or redis.enabled for a demo)" -}}
{{- end -}}
{{- if has "redisPassword" .credentials -}}
{{- if not $given -}}{{- fail "secrets.redisPassword: is set, but config.redis is missing" -}}{{- end -}}
{{- if not $given.password -}}{{- $_ := set $given "password" "${SLUICE_REDIS_PASSWORD}" -}}{{- end -}}
{{- end -}}
{{- if has "sentinelPassword" .credentials -}}
{{- if not $given.sentinel -}}{{- fail "secrets.sentinelPassword: is set, but config.redis.sentinel is missing" -}}{{- end -}}
{{- if not $given.sentinel.password -}}{{- $_ := set $given.sentinel "password" "${SLUICE_SENTINEL_PASSWORD}" -}}{{- end -}}
{{- end -}}
{{- if $given -}}
{{- /* The prefix does not follow from the release, because a new name would then reset all quotas. */ -}}
{{- if not $given.keyPrefix -}}
{{- fail "config.redis.keyPrefix: is required; name it after your application. Releases with the same prefix share counters, blocks and customers." -}}
{{- end -}}
{{- $scaling := .root.Values.autoscaling -}}
{{- $instances := int (ternary $scaling.maxReplicas .root.Values.replicaCount $scaling.enabled) -}}
{{- if and $instances (not (hasKey $given "instances")) -}}{{- $_ := set $given "instances" $instances -}}{{- end -}}
{{- $_ := set $config "redis" $given -}}
{{- end -}}
{{- end }}

{{- define "sluice.addPeers" -}}
{{- $root := .root -}}
{{- $peers := .config.peers | default dict -}}
{{- range list "listen" "advertise" "secret" -}}
{{- if hasKey $peers . -}}
{{- fail (printf "config.peers.%s: the chart sets it; remove it%s" . (ternary " (set secrets.peerSecret instead)" "" (eq . "secret"))) -}}
{{- end -}}
{{- end -}}
{{- $_ := set $peers "listen" (printf "%s:7946" (include "sluice.everywhere" $root)) -}}
{{- $ip := ternary "[${SLUICE_POD_IP}]" "${SLUICE_POD_IP}" (eq $root.Values.ipFamily "IPv6") -}}
{{- $_ := set $peers "advertise" (printf "%s:7946" $ip) -}}
{{- $_ := set $peers "secret" "${SLUICE_PEER_SECRET}" -}}
{{- if has "secondPeerSecret" .credentials -}}
{{- $_ := set $peers "secret" (list "${SLUICE_PEER_SECRET}" "${SLUICE_SECOND_PEER_SECRET}") -}}
{{- end -}}
{{- if not $peers.discovery -}}{{- $_ := set $peers "discovery" (dict "dns" (include "sluice.peersHost" $root)) -}}{{- end -}}
{{- $_ := set .config "peers" $peers -}}
{{- end }}

{{/*
The default of shutdownTimeout if a limit or a route has the cost llm-tokens or llm-price. Otherwise, it is empty.
A provider also bills the answers that a rollout aborts, and its SDK waits ten minutes for an answer.
*/}}
{{- define "sluice.llmShutdownTimeout" -}}
{{- $json := pick .Values.config "limits" "routes" | toJson -}}
{{- if or (contains `"cost":"llm-` $json) (contains `"cost":{"llm-` $json) -}}10m{{- end -}}
{{- end }}

{{/* The duration of a key in config, in whole seconds, rounded up. */}}
{{- define "sluice.configSeconds" -}}
{{- $root := .root -}}
{{- $text := ternary (get $root.Values.config .key) .default (hasKey $root.Values.config .key) | toString -}}
{{- if eq $text "0" -}}0
{{- else if regexMatch "^\\d+(ms|s|m|h|d)$" $text -}}
{{- $number := regexFind "^\\d+" $text | int64 -}}
{{- $unit := regexFind "[a-z]+$" $text -}}
{{- if eq $unit "ms" -}}{{- div (add $number 999) 1000 -}}
{{- else -}}{{- mul $number (get (dict "s" 1 "m" 60 "h" 3600 "d" 86400) $unit) -}}{{- end -}}
{{- else -}}
{{- fail (printf "config.%s: the chart cannot resolve %s; write a duration such as 25s" .key $text) -}}
{{- end -}}
{{- end }}

{{/*
Seconds until a terminating pod is killed. After the last request has ended, Sluice gets 30 more seconds to save its usage
and counters, as in the systemd unit. A pod that finishes earlier does not wait.
*/}}
{{- define "sluice.graceSeconds" -}}
{{- $delay := include "sluice.configSeconds" (dict "root" . "key" "shutdownDelay" "default" "0") | int64 -}}
{{- $timeout := include "sluice.configSeconds" (dict "root" . "key" "shutdownTimeout" "default" (include "sluice.llmShutdownTimeout" . | default "25s")) | int64 -}}
{{- add .Values.preStopSeconds $delay $timeout 30 -}}
{{- end }}

{{/*
The annotation that warns of an Ingress or HTTPRoute without trustedProxies, because Argo CD and Flux do not show NOTES.txt.
The chart does not fail: the setup is valid if no limit counts by IP address.
*/}}
{{- define "sluice.proxyWarning" -}}
{{- if not .Values.config.trustedProxies -}}
sluice/warning: >-
  config.trustedProxies is empty, so Sluice sees the IP address of your Ingress controller or Gateway instead of each client's address.
  If a limit counts by ip, all clients share that limit.
  Set config.trustedProxies as described in docs/guides/deploy-on-kubernetes.md.
{{- end -}}
{{- end }}

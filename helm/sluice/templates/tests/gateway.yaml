{{- /* By default, the test asks for the first route that sends GET to an upstream: a 404 from Sluice would prove little. */}}
{{- $match := dict }}
{{- range .Values.config.routes | default list | reverse }}
{{- $methods := (.match).method | default "GET" | toString | upper }}
{{- if and .upstream (regexMatch `\bGET\b` $methods) }}{{- $match = .match | default dict }}{{- end }}
{{- end }}
{{- $path := $match.path | default "/" }}
{{- if kindIs "slice" $path }}{{- $path = first $path }}{{- end }}
{{- $path = .Values.test.path | default (regexReplaceAll `\*+|\$?\{[^}]*\}` $path "test") }}
{{- $name := include "sluice.fullname" . }}
{{- $host := $match.host | default $name }}
{{- if kindIs "slice" $host }}{{- $host = first $host }}{{- end }}
{{- $host = .Values.test.host | default (replace "*" "test" $host) }}
{{- $scheme := ternary "https" "http" (hasKey (include "sluice.config" . | fromYaml) "tls") }}
# helm test: checks that an instance is ready, and that a request through the service does not fail.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "sluice.fullname" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "sluice.hookLabels" (dict "root" . "component" "test") | nindent 4 }}
  annotations:
    {{- include "sluice.hookAnnotations" . | nindent 4 }}
    helm.sh/hook: test
    {{- /* After a success, the pod stays for helm test --logs. After a failure, Helm prints its log. */}}
    helm.sh/hook-delete-policy: before-hook-creation,hook-failed
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "sluice.hookPodSpec" . | nindent 2 }}
  containers:
    - name: responds
      {{- include "sluice.container" . | nindent 6 }}
      resources: {{ toJson .Values.hooks.resources }}
      command: [node]
      args:
        - -e
        - |
          const [readyUrl, url, host, seconds] = process.argv.slice(1);
          const deadline = Date.now() + seconds * 1000;

          function statusOf(target, headers) {
            const { get } = require(target.startsWith('https:') ? 'node:https' : 'node:http');
            // The certificate is for public names, and the request carries no credentials.
            const options = { headers, rejectUnauthorized: false, signal: AbortSignal.timeout(10_000) };
            return new Promise((resolve, reject) => {
              get(target, options, (response) => {
                resolve(response.statusCode);
                response.destroy();
              }).on('error', reject);
            });
          }

          // A network policy needs a moment to admit a new pod. Only requests without a response are repeated,
          // because failing ones would use up the limit until a 429 hides the failure.
          async function check(target, headers, isHealthy) {
            for (;;) {
              try {
                const status = await statusOf(target, headers);
                console.log(`${target} responded with ${status}`);
                if (!isHealthy(status)) process.exit(1);
                return status;
              } catch (error) {
                console.log(`${target} cannot be reached: ${error.message || error.code}`);
                if (Date.now() >= deadline) process.exit(1);
                await new Promise((resolve) => setTimeout(resolve, 1000));
              }
            }
          }

          async function main() {
            await check(readyUrl, {}, (status) => status === 200);
            const status = await check(url, { host }, (status) => status < 500 && status !== 400);
            if (status >= 400) console.log('This request may not have reached an upstream. Set test.path and test.host to send a different request.');
          }
          main();
        - {{ printf "http://%s-admin:9088/readyz" $name | quote }}
        - {{ printf "%s://%s:%d%s" $scheme $name (int .Values.service.port) $path | quote }}
        - {{ $host | quote }}
        - "60"

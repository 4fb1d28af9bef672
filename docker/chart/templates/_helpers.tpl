{{/* The DNS name of the headless Service. The name of a pod is POD.DOMAIN. */}}
{{- define "flotilla.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Converts a quantity of Kubernetes or a size of flotillad, such as 1500m or 2GiB, to a whole number. */}}
{{- define "flotilla.number" -}}
{{- $text := kindIs "string" . | ternary . (toJson .) }}
{{- $units := dict "m" 1e-3 "k" 1e3 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- mulf (regexFind "^[0-9.]+" $text | float64) (get $units (regexFind "[mkKMGT]i?" $text) | default 1) | int64 }}
{{- end }}

{{/* Releases from before this value was added lack it. */}}
{{- define "flotilla.portsPerPod" -}}
{{ .Values.outside.portsPerPod | default 1 }}
{{- end }}

{{/* The cores that the resources suit. The node's own choice would follow the CPU limit, which most pods lack. */}}
{{- define "flotilla.suitableCores" -}}
{{- $resources := .Values.resources | default dict }}
{{- $cpus := dig "requests" "cpu" (dig "limits" "cpu" 1 $resources) $resources | include "flotilla.number" }}
{{- $cores := min 16 (sub $cpus 1) }}
{{- with index .Values.settings "memory-bytes" }}
{{- $cores = min $cores (div (include "flotilla.number" .) 268435456) }}
{{- else }}
{{- with dig "limits" "memory" "" $resources }}
{{- $cores = min $cores (div (include "flotilla.number" .) 1073741824) }}
{{- end }}
{{- end }}
{{- max 1 $cores }}
{{- end }}

{{/* The value of the setting `cores`. The published ports do not follow it, so cores that leave stay reachable. */}}
{{- define "flotilla.cores" -}}
{{- $limit := eq .Values.outside.type "None" | ternary 64 (include "flotilla.portsPerPod" .) | int }}
{{- if gt (int .Values.cores) $limit }}
{{- fail (printf "clients outside Kubernetes need a port for each core: raise outside.portsPerPod to %d" (int .Values.cores)) }}
{{- end }}
{{- /* Without its own port, a running core would advertise that of another pod until it has left. */}}
{{- range lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "template" "spec" "containers" list }}
{{- range .env }}
{{- if and (eq .name "FLOTILLA_CORES") (gt (int .value) $limit) }}
{{- fail (printf "the pods run %s cores, and clients outside Kubernetes need a port for each: set outside.portsPerPod to %s, or first lower cores" .value .value) }}
{{- end }}
{{- end }}
{{- end }}
{{- .Values.cores | default (min $limit (include "flotilla.suitableCores" .)) }}
{{- end }}

{{/* The value of the setting `listeners`. AMQP gives clients no addresses, so it needs no listener for those outside.
pod.sh replaces {FIRST+STEP} with the port of its pod. */}}
{{- define "flotilla.listeners" -}}
native://:9192 kafka://:9092 amqp://:5672 http://:9392
{{- range $protocol, $port := .Values.protocols }} {{ $protocol }}://:{{ $port }}{{ end }}
{{- if eq .Values.outside.type "NodePort" }}
{{- printf " outside=native://:19192?advertise=$(HOST_IP):{%d+%s}" (int .Values.outside.nodePorts.clients) (include "flotilla.portsPerPod" .) }}
{{- printf " outside=kafka://:19092?advertise=$(HOST_IP):{%d+%s}" (int .Values.outside.nodePorts.kafka) (include "flotilla.portsPerPod" .) }}
{{- else if eq .Values.outside.type "LoadBalancer" }}
{{- $domain := required "outside.type LoadBalancer needs outside.domain, in which each pod has a DNS name" .Values.outside.domain }}
{{- printf " outside=native://:19192?advertise=%s-$(POD_INDEX).%s:19192" .Release.Name $domain }}
{{- printf " outside=kafka://:19092?advertise=%s-$(POD_INDEX).%s:19092" .Release.Name $domain }}
{{- end }}
{{- end }}

{{/* The variables for .Values.settings. toJson keeps large numbers out of the exponent notation. */}}
{{- define "flotilla.settings" -}}
{{- $reserved := list "node-id" "peers" "join" "replaces" "data-dir" "advertise-host" "listeners" }}
{{- if hasKey .Values.settings "leader-return-delay" }}
{{- fail "settings.leader-return-delay: set addressDelaySeconds instead" }}
{{- end }}
{{- if hasKey .Values.settings "cores" }}
{{- fail "settings.cores: set the value cores instead" }}
{{- end }}
{{- if and (hasKey .Values.settings "rack") .Values.zoneLabel }}
{{- fail "settings.rack: each pod takes its rack from the label zoneLabel of its host; remove this setting" }}
{{- end }}
{{- range $name, $value := .Values.settings }}
{{- if or (has $name $reserved) (hasSuffix "-port" $name) }}
{{- fail (printf "settings.%s: the chart determines the ids, addresses and directory of each pod; remove this setting" $name) }}
{{- end }}
- name: FLOTILLA_{{ $name | upper | replace "-" "_" }}
  value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}

{{/* The fields that all pods share. With those of the containers, they meet the Pod Security level "restricted". */}}
{{- define "flotilla.pod" -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch # otherwise each start changes the owner of every file
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "flotilla.container" -}}
image: {{ .Values.image | quote }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

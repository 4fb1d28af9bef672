{{- $outside := .Values.outside }}
{{- $nodePorts := eq $outside.type "NodePort" }}
{{- if and $nodePorts (gt (int .Values.replicas) 10) }}
{{- fail "outside.type NodePort has ports for 10 pods: use LoadBalancer for more replicas" }}
{{- end }}
{{- if and $nodePorts $outside.sourceRanges }}
{{- fail "outside.sourceRanges needs outside.type LoadBalancer: Kubernetes does not apply it to a NodePort" }}
{{- end }}
{{- $perPod := include "flotilla.portsPerPod" . | int }}
{{- $counts := dict "clients" $perPod "kafka" $perPod "amqp" 1 "http" 1 }}
{{- range $name, $first := $nodePorts | ternary $outside.nodePorts dict }}
{{- $end := add $first (mul $.Values.replicas (get $counts $name)) }}
{{- range $other, $port := $outside.nodePorts }}
{{- if and (ne $other $name) (ge (int $port) (int $first)) (lt (int $port) $end) }}
{{- fail (printf "outside.nodePorts.%s needs the ports %d to %d, which include outside.nodePorts.%s" $name (int $first) (sub $end 1) $other) }}
{{- end }}
{{- end }}
{{- end }}
{{- if ne $outside.type "None" }}
{{- range $i := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $.Release.Name $i }}
---
# Each pod needs its own Service, because a client must connect to the leader of a partition.
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-outside
  labels: {app: {{ $.Release.Name }}}
  annotations: {{ toJson $outside.annotations | replace "$(POD_NAME)" $pod }}
spec:
  type: {{ $outside.type }}
  {{- with $outside.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector: {app: {{ $.Release.Name }}, statefulset.kubernetes.io/pod-name: {{ $pod }}}
  ports:
    {{- range $name, $port := dict "clients" 19192 "kafka" 19092 "amqp" 5672 "http" 9392 }}
    {{- $count := get $counts $name }}
    {{- range $core := until $count }}
    - name: {{ $name }}{{ if $core }}-{{ $core }}{{ end }}
      port: {{ add $port $core }}
      {{- if $nodePorts }}
      nodePort: {{ add (get $outside.nodePorts $name) (mul $i $count) $core }}
      {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}

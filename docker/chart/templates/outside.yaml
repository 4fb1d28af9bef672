{{- $nodePorts := eq .Values.outside.type "NodePort" }}
{{- if and $nodePorts (gt (int .Values.replicas) 10) }}
{{- fail "outside.type NodePort has ports for 10 pods: use LoadBalancer for more replicas" }}
{{- end }}
{{- if ne .Values.outside.type "None" }}
{{- range $i := until (int .Values.replicas) }}
---
# Each pod needs its own Service, because a client must connect to the leader of a partition.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $i }}-outside
  labels: {app: {{ $.Release.Name }}}
spec:
  type: {{ $.Values.outside.type }}
  publishNotReadyAddresses: true
  selector: {app: {{ $.Release.Name }}, statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ $i }}}
  ports:
    - {name: clients, port: 19192{{ if $nodePorts }}, nodePort: 3019{{ $i }}{{ end }}}
    - {name: kafka, port: 19092{{ if $nodePorts }}, nodePort: 3009{{ $i }}{{ end }}}
    - {name: amqp, port: 5672{{ if $nodePorts }}, nodePort: 3067{{ $i }}{{ end }}}
{{- end }}
{{- end }}

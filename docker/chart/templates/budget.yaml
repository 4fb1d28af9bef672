apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
spec:
  # A partition with three replicas tolerates one stopped node, however large the cluster is.
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ .Release.Name }}}

# The pods read their number from here. In the pod template, every change of it would restart them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-size
  labels: {app: {{ .Release.Name }}}
data:
  replicas: {{ .Values.replicas | quote }}

{{- $app := .Release.Name -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $app }}
  labels: {app: {{ $app }}}
spec:
  serviceName: {{ $app }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # Bootstrap needs all founders at the same time.
  # Kubernetes' own rolling update ignores a lower pod that is down, so the Deployment of rollout.yaml replaces the pods.
  updateStrategy: {type: OnDelete}
  minReadySeconds: {{ .Values.addressDelaySeconds }}
  # Lowering `replicas` by mistake must not delete data.
  persistentVolumeClaimRetentionPolicy: {whenScaled: Retain, whenDeleted: Retain}
  selector:
    matchLabels: {app: {{ $app }}}
  template:
    metadata:
      labels: {app: {{ $app }}}
      annotations:
        kubectl.kubernetes.io/default-container: node
        {{- $prometheus := dict "prometheus.io/scrape" "true" "prometheus.io/scheme" "https" "prometheus.io/port" "9392" }}
        {{- mergeOverwrite $prometheus .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      terminationGracePeriodSeconds: 330
      automountServiceAccountToken: false
      serviceAccountName: {{ .Values.serviceAccountName | default $app | quote }}
      {{- include "flotilla.pod" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          {{- $term := printf "{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: %s}}}" $app }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ $term }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ $term }}}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.zoneLabel | default "topology.kubernetes.io/zone" }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: {{ $app }}}
      {{- if .Values.zoneLabel }}
      initContainers:
        - name: zone
          command: [bash, /scripts/zone.sh]
          {{- include "flotilla.container" . | nindent 10 }}
          env:
            - {name: ZONE_LABEL, value: {{ .Values.zoneLabel | quote }}}
            - name: HOST_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: scripts, mountPath: /scripts, readOnly: true}
            - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            - {name: run, mountPath: /run/flotilla}
      {{- end }}
      containers:
        - name: node
          command: [flotilla-pod]
          {{- include "flotilla.container" . | nindent 10 }}
          env:
            - {name: PODS_DOMAIN, value: {{ include "flotilla.domain" . | quote }}}
            - {name: PODS_FOUNDERS, value: {{ .Values.founders | quote }}}
            - name: PODS_REPLICAS
              valueFrom: {configMapKeyRef: {name: {{ $app }}-size, key: replicas}}
            - name: PODS_STOPPED
              valueFrom: {configMapKeyRef: {name: {{ $app }}-size, key: stopped}}
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: POD_INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: FLOTILLA_LISTENERS
              value: {{ include "flotilla.listeners" . | quote }}
            - {name: FLOTILLA_CORES, value: {{ include "flotilla.cores" . | quote }}}
            - {name: FLOTILLA_LEADER_RETURN_DELAY, value: {{ .Values.addressDelaySeconds }}s}
            {{- include "flotilla.settings" . | indent 12 }}
          ports:
            - {name: peers, containerPort: 9292}
            - {name: clients, containerPort: 9192}
            - {name: kafka, containerPort: 9092}
            - {name: amqp, containerPort: 5672}
            - {name: http, containerPort: 9392}
          # A node opens no port until it has joined. If this probe restarts it, the join continues.
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/flotilla}
            - {name: keys, mountPath: /etc/flotilla, readOnly: true}
            {{- if .Values.zoneLabel }}
            - {name: run, mountPath: /run/flotilla, readOnly: true}
            {{- end }}
            {{- if .Values.archiveClaimName }}
            - {name: archive, mountPath: /mnt/archive}
            {{- end }}
      volumes:
        - name: keys
          secret: {secretName: {{ .Values.secretName | default (print $app "-node") }}, defaultMode: 0440}
        {{- if .Values.zoneLabel }}
        - {name: scripts, configMap: {name: {{ $app }}-scripts}}
        - {name: run, emptyDir: {}}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- with .Values.archiveClaimName }}
        - name: archive
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}

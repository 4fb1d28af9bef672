# Three nodes as a StatefulSet: kubectl apply -f docker/kubernetes.yaml
# Before: put the image into a registry, set `image` to it, and the storage class and size of the volumes to yours.
# Clients in the cluster: flotilla:9192,flotilla-nodes:9192; Kafka's: the same with 9092.
apiVersion: v1
kind: Service
metadata:
  name: flotilla-nodes
  labels: {app: flotilla}
spec:
  # Each pod's own name; also of pods that are not ready: nodes must find each other to become so.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: flotilla}
  ports:
    - {name: peers, port: 9292}
    - {name: clients, port: 9192}
    - {name: kafka, port: 9092}
    - {name: http, port: 9392}
---
apiVersion: v1
kind: Service
metadata:
  name: flotilla
  labels: {app: flotilla}
spec:
  selector: {app: flotilla}
  ports:
    - {name: clients, port: 9192}
    - {name: kafka, port: 9092}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: flotilla
spec:
  # A majority stays, whatever is drained.
  maxUnavailable: 1
  selector:
    matchLabels: {app: flotilla}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: flotilla
  labels: {app: flotilla}
spec:
  serviceName: flotilla-nodes
  replicas: 3
  # The first start needs all pods together; updates still go one pod after the other, as each becomes ready.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 5
  selector:
    matchLabels: {app: flotilla}
  template:
    metadata:
      labels: {app: flotilla}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9392"
    spec:
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch # else each start would walk through all files
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: flotilla}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: flotilla}
      containers:
        - name: node
          image: flotilla
          env:
            - {name: FLOTILLA_NODE_ID, value: ordinal}
            - {name: FLOTILLA_ADVERTISE_HOST, value: fqdn}
            - name: FLOTILLA_PEERS
              value: 1@flotilla-0.flotilla-nodes:9292,2@flotilla-1.flotilla-nodes:9292,3@flotilla-2.flotilla-nodes:9292
          ports:
            - {name: peers, containerPort: 9292}
            - {name: clients, containerPort: 9192}
            - {name: kafka, containerPort: 9092}
            - {name: http, containerPort: 9392}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/flotilla}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}

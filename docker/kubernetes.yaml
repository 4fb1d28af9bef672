# Three nodes as a StatefulSet. The pods wait for the Secret flotilla-node, which holds their keys and settings; docker/README.md
# has the two commands that create it. Then run: kubectl apply -f docker/kubernetes.yaml
# First push the image to a registry, and set `image` and the storage class and size of the volumes.
# Clients inside Kubernetes connect to flotilla:9192,flotilla-nodes:9192, to port 9092 for the Kafka protocol, or to
# port 5672 for AMQP.
# For clients outside, also apply kubernetes-nodeports.yaml.
apiVersion: v1
kind: Service
metadata:
  name: flotilla-nodes
  labels: {app: flotilla}
spec:
  # Gives each pod a DNS name, even before it is ready: the nodes must reach each other to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: flotilla}
  ports:
    - {name: peers, port: 9292}
    - {name: clients, port: 9192}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5672}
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
    - {name: amqp, port: 5672}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: flotilla
spec:
  # Draining hosts never stops a majority of the nodes.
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
  # Bootstrap needs all pods at the same time. Updates still replace one pod at a time and wait until it is ready.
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
        prometheus.io/scheme: https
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
        fsGroupChangePolicy: OnRootMismatch # otherwise each start changes the owner of every file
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
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: POD_INDEX # 0, 1 or 2; Kubernetes sets this label since version 1.28
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            # The "outside" listeners advertise the pod's NodePorts. On IPv6 hosts, write [$(HOST_IP)].
            - name: FLOTILLA_LISTENERS
              value: >-
                native://:9192 kafka://:9092 amqp://:5672 http://:9392
                outside=native://:19192?advertise=$(HOST_IP):3019$(POD_INDEX)
                outside=kafka://:19092?advertise=$(HOST_IP):3009$(POD_INDEX)
          ports:
            - {name: peers, containerPort: 9292}
            - {name: clients, containerPort: 9192}
            - {name: kafka, containerPort: 9092}
            - {name: amqp, containerPort: 5672}
            - {name: http, containerPort: 9392}
            - {name: clients-outside, containerPort: 19192}
            - {name: kafka-outside, containerPort: 19092}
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
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 2Gi} # memory-bytes defaults to a quarter of this; the rest is page cache
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/flotilla}
            - {name: keys, mountPath: /etc/flotilla, readOnly: true}
      volumes:
        - name: keys
          secret: {secretName: flotilla-node, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}

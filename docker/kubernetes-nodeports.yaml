# Opens the cluster of kubernetes.yaml to clients outside Kubernetes: kubectl apply -f docker/kubernetes-nodeports.yaml
# The nodes' certificate must contain the IP addresses of the Kubernetes hosts; see docker/README.md.
# Each pod needs its own Service, because a client must connect to the leader of a partition.
apiVersion: v1
kind: Service
metadata:
  name: flotilla-0-outside
  labels: {app: flotilla}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector: {app: flotilla, statefulset.kubernetes.io/pod-name: flotilla-0}
  ports:
    - {name: clients, port: 19192, nodePort: 30190}
    - {name: kafka, port: 19092, nodePort: 30090}
    - {name: amqp, port: 5672, nodePort: 30670}
---
apiVersion: v1
kind: Service
metadata:
  name: flotilla-1-outside
  labels: {app: flotilla}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector: {app: flotilla, statefulset.kubernetes.io/pod-name: flotilla-1}
  ports:
    - {name: clients, port: 19192, nodePort: 30191}
    - {name: kafka, port: 19092, nodePort: 30091}
    - {name: amqp, port: 5672, nodePort: 30671}
---
apiVersion: v1
kind: Service
metadata:
  name: flotilla-2-outside
  labels: {app: flotilla}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector: {app: flotilla, statefulset.kubernetes.io/pod-name: flotilla-2}
  ports:
    - {name: clients, port: 19192, nodePort: 30192}
    - {name: kafka, port: 19092, nodePort: 30092}
    - {name: amqp, port: 5672, nodePort: 30672}

# a node
node-id: 3
peers: 1@a:1,2@b:2,3@[::1]:9292
cluster-id: "orders"
listen-host: 0.0.0.0
client-port: 0
http-port: 9392
advertise-host: broker-3.example.org
rack: 'r1'
log-level: debug
heartbeat: 50ms
election-timeout: 1s
memory-bytes: 512MiB
max-connections: 1000
producer-expiry: 7d

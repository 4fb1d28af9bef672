advertise-host: "[2001:db8::1]"
listeners: >
  native://:9192, kafka://10.0.0.1:9092?advertise=:9093
  outside=kafka://[::]:19092?advertise=example.org:31092&security=plaintext

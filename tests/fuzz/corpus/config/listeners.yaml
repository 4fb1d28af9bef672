listeners:
  - {protocol: native, bind: ":9192"}
  - http://[::1]:9392
  - name: outside
    protocol: kafka
    bind: 0.0.0.0:19092
    advertise: "[2001:db8::1]:31092"
    security: plaintext

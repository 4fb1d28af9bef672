protobuf_library(pulsar_messages node/frontend/pulsar)
list(APPEND libraries pulsar_messages)

layer(schema_avro schema/avro proto m PkgConfig::JANSSON)

/* The Kafka release that a node reports to tools, which enable their pages and choose APIs by it. It is the
 * release whose API versions the frontend implements. Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_METADATA_RELEASE_H
#define FRONTEND_KAFKA_METADATA_RELEASE_H

/* The same release, as the setting inter.broker.protocol.version and as the feature metadata.version. */
#define KAFKA_RELEASE "4.0-IV3"
enum { KAFKA_METADATA_VERSION = 25 };

#endif

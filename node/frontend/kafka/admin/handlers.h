/* The handlers that administer topics and nodes. ../dispatch.h states their contract. */
#ifndef FRONTEND_KAFKA_ADMIN_HANDLERS_H
#define FRONTEND_KAFKA_ADMIN_HANDLERS_H

#include "node/frontend/kafka/connection/kafka_request.h"

void kafka_create_topics(struct request *r);
void kafka_delete_topics(struct request *r);
void kafka_delete_records(struct request *r);
void kafka_create_partitions(struct request *r);
void kafka_list_config_resources(struct request *r);
void kafka_describe_configs(struct request *r);
void kafka_alter_configs(struct request *r);
void kafka_incremental_alter_configs(struct request *r);
void kafka_describe_cluster(struct request *r);
void kafka_describe_quorum(struct request *r);
void kafka_describe_topic_partitions(struct request *r);
void kafka_describe_log_dirs(struct request *r);
void kafka_elect_leaders(struct request *r);
void kafka_unregister_broker(struct request *r);
void kafka_alter_reassignments(struct request *r);
void kafka_list_reassignments(struct request *r);
void kafka_describe_tokens(struct request *r);
void kafka_streams_describe(struct request *r);

#endif

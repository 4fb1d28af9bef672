/* The handlers for consumer groups, share groups and their offsets. ../dispatch.h states their contract. */
#ifndef FRONTEND_KAFKA_GROUPS_HANDLERS_H
#define FRONTEND_KAFKA_GROUPS_HANDLERS_H

#include "node/frontend/kafka/connection/kafka_request.h"

void kafka_offset_commit(struct request *r);
void kafka_offset_fetch(struct request *r);
void kafka_join_group(struct request *r);
void kafka_sync_group(struct request *r);
void kafka_heartbeat(struct request *r);
void kafka_leave_group(struct request *r);
void kafka_consumer_heartbeat(struct request *r);
void kafka_consumer_describe(struct request *r);
void kafka_share_heartbeat(struct request *r);
void kafka_share_describe(struct request *r);
void kafka_describe_share_offsets(struct request *r);
void kafka_alter_share_offsets(struct request *r);
void kafka_delete_share_offsets(struct request *r);
void kafka_describe_groups(struct request *r);
void kafka_list_groups(struct request *r);
void kafka_delete_groups(struct request *r);
void kafka_offset_delete(struct request *r);
void kafka_txn_offset_commit(struct request *r);

#endif

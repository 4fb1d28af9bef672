/* The handlers for ACLs, quotas and users. ../dispatch.h states their contract. */
#ifndef FRONTEND_KAFKA_ACCESS_HANDLERS_H
#define FRONTEND_KAFKA_ACCESS_HANDLERS_H

#include "node/frontend/kafka/connection/kafka_request.h"

void kafka_describe_acls(struct request *r);
void kafka_create_acls(struct request *r);
void kafka_delete_acls(struct request *r);
void kafka_describe_client_quotas(struct request *r);
void kafka_alter_client_quotas(struct request *r);
void kafka_describe_users(struct request *r);
void kafka_alter_users(struct request *r);

#endif

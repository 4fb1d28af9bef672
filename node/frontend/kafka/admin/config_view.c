/* Maps the types of topic settings to Kafka's type codes. */
#include "node/frontend/kafka/admin/config_view.h"

enum config_type config_view_type(const struct topic_config_key *key)
{
    static const enum config_type types[] = {
        [TOPIC_CONFIG_BOOLEAN] = CONFIG_TYPE_BOOLEAN, [TOPIC_CONFIG_STRING] = CONFIG_TYPE_STRING,
        [TOPIC_CONFIG_INT] = CONFIG_TYPE_INT,         [TOPIC_CONFIG_LONG] = CONFIG_TYPE_LONG,
        [TOPIC_CONFIG_RATIO] = CONFIG_TYPE_DOUBLE,    [TOPIC_CONFIG_LIST] = CONFIG_TYPE_LIST,
    };
    return types[key->type];
}

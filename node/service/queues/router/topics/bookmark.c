/* A bookmark carries a reader's seek to its next subscribe, which may reach any node. It is a transient queue
 * without messages, whose label has the position. A user has a limited number of names for them. Their
 * prefix is reserved, so another user cannot declare one to move a reader. */
#include "node/service/charged_session.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/router/topics/consumer.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define LABEL LABEL_PREFIX "pulsar.seek"

enum { NAMES_PER_USER = 1024 };

static uint32_t hash(uint32_t seed, const char *text)
{
    return crc32c(seed, text, strlen(text) + 1);
}

/* Sets the value to the part that identifies the reader. */
static void prepare(struct bookmark *b, const struct topic_consumer *c, void (*cb)(struct bookmark *, int))
{
    const struct topic_consumer_options *o = &c->options;
    *b = (struct bookmark){.cb = cb};
    session_init_charged(&b->session, &c->session);
    snprintf(b->name, sizeof b->name, "amq.pulsar-seek:%08" PRIx32 ":%u", hash(0, c->session.user),
             (unsigned)((c->reader_key + o->reader_id) % NAMES_PER_USER));
    snprintf(b->value, sizeof b->value, "%" PRIx32 ".%" PRIx64 ".%" PRIu32 ".",
             hash(hash(c->reader_key, o->topic), c->session.user), o->reader_id, o->partition);
}

static void on_done(struct definition_req *req, int status)
{
    struct bookmark *b = container_of(req, struct bookmark, req);
    b->cb(b, status == ERR_UNKNOWN_QUEUE ? 0 : status == ERR_EXISTS ? ERR_OVERLOADED : status);
}

void bookmark_put(struct bookmark *b, const struct topic_consumer *c, int64_t offset, bool is_time,
                  void (*cb)(struct bookmark *b, int status))
{
    prepare(b, c, cb);
    size_t used = strlen(b->value);
    snprintf(b->value + used, sizeof b->value - used, "%c%" PRId64, is_time ? 't' : 'o', offset);
    b->settings[0] = (struct queue_setting){LABEL, b->value};
    b->settings[1] = (struct queue_setting){"expires", "2m"};
    queue_declare(&b->session, &b->req,
                  &(struct queue_declaration){VHOST_DEFAULT, b->name, b->settings, 2, .is_transient = true,
                                              .must_be_new = true},
                  on_done);
}

static void on_found(struct definition_req *req, int status)
{
    struct bookmark *b = container_of(req, struct bookmark, req);
    const struct queue_meta *q =
        status == 0 ? metadata_queue_by_id(view_metadata(b->session.service), req->queue_id) : NULL;
    const char *value = q != NULL ? queue_setting_value(q->set, q->set_count, LABEL) : NULL;
    size_t used = strlen(b->value);
    if (value == NULL || strncmp(value, b->value, used) != 0 || value[used] == '\0') {
        on_done(req, status);
        return;
    }
    b->is_time = value[used] == 't';
    b->offset = strtoll(value + used + 1, NULL, 10);
    queue_delete(&b->session, &b->req, VHOST_DEFAULT, b->name, on_done);
}

void bookmark_take(struct bookmark *b, const struct topic_consumer *c,
                   void (*cb)(struct bookmark *b, int status))
{
    prepare(b, c, cb);
    b->offset = -1;
    queue_find(&b->session, &b->req, VHOST_DEFAULT, b->name, ACL_DESCRIBE, on_found);
}

#include "node/frontend/nats/jetstream/streams/republish.h"

#include "node/frontend/nats/jetstream/requests/fields.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/jetstream/streams/message.h"
#include "node/frontend/nats/jetstream/streams/transform.h"
#include "node/service/forwarding.h"
#include "node/service/metadata_view.h"
#include <inttypes.h>
#include <stdio.h>

static void send_copy(struct service *s, const char *destination, const struct stored_message *stored,
                      const struct subject_message *m, bool omits_body)
{
    const struct record *record = stored->record;
    char lines[TOPIC_NAME_MAX + SUBJECT_MAX + 256];
    json_t *time = js_exact_time(record_time_us(record));
    size_t size = (size_t)snprintf(lines, sizeof lines,
                                   "Nats-Stream: %s\r\nNats-Subject: %s\r\nNats-Sequence: %" PRId64
                                   "\r\nNats-Time-Stamp: %s\r\nNats-Last-Sequence: %" PRId64 "\r\n",
                                   stored->topic, m->subject, record->offset + 1, json_string_value(time),
                                   stored->previous_offset + 1);
    json_decref(time);
    if (omits_body)
        snprintf(lines + size, sizeof lines - size, "Nats-Msg-Size: %zu\r\n", record->value_size);
    struct bytes out = {0};
    js_message_extend_headers(m, lines, &out);
    size_t headers_size = out.size;
    if (!omits_body)
        bytes_append(&out, record->value, record->value_size);
    subject_respond(
        s, destination,
        &(struct subject_message){
            .subject = destination, .data = out.data, .headers_size = headers_size, .size = out.size});
    bytes_close(&out);
}

bool js_republish(void *data, const struct stored_message *stored)
{
    struct service *s = data;
    struct session session;
    session_init_internal(&session, &s->sessions);
    const struct topic_meta *topic = view_visible_topic(&session, stored->topic, strlen(stored->topic));
    const char *stored_text = topic != NULL ? topic_setting(topic, TOPIC_REPUBLISH) : NULL;
    if (stored_text == NULL)
        return false;
    char destination[SUBJECT_MAX + 1];
    struct bytes buffer = {0};
    const struct subject_message m = js_message_from_record(stored->record, stored->topic, &buffer);
    const char *transform = republish_transform(stored_text);
    bool is_match = js_transform_apply(transform, m.subject, destination) == destination;
    if (is_match && !republish_withholds(s, topic, destination))
        send_copy(s, destination, stored, &m, transform != stored_text);
    bytes_close(&buffer);
    return is_match;
}

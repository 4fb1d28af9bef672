/* JetStream: streams and their consumers. Its requests are ordinary NATS messages. The node that holds the
 * client's connection executes them with the client's session, and responds on their reply subjects. */
#ifndef FRONTEND_NATS_JETSTREAM_JETSTREAM_H
#define FRONTEND_NATS_JETSTREAM_JETSTREAM_H

#include "node/frontend/nats/subjects/subjects.h"

/* The state that a node's connections share. Destroy it after all of its clients. */
struct jetstream *jetstream_create(struct service *s);
void jetstream_destroy(struct jetstream *js);

/* One connection's requests. The session must remain valid until jetstream_client_destroy. `writable` reports
 * that jetstream_client_is_full has become false, never from inside a call to this module. */
struct jetstream_client *jetstream_client_create(struct jetstream *js, const struct session *session,
                                                 void (*writable)(void *data), void *data);
/* Pending requests get no response. Publishes and acknowledgements still take effect. */
void jetstream_client_destroy(struct jetstream_client *client);
/* Returns true while the connection must stop reading, because too many publishes or requests are pending. */
bool jetstream_client_is_full(const struct jetstream_client *client);
/* Stops or resumes the deliveries of pull requests, while the connection's output is full. */
void jetstream_client_pause(struct jetstream_client *client, bool paused);
/* Ends the pull requests with a status that reports the node's stop, while their inboxes still exist. */
void jetstream_client_announce_stop(struct jetstream_client *client);

/* Executes the message and returns true if its subject begins with "$JS.", but not with "$JS.EVENT.". Such a
 * message needs the rights on its stream or consumer instead of its subject. The caller has authorized the
 * reply subject. */
bool jetstream_execute(struct jetstream_client *client, const struct subject_message *message);
/* Returns true if the message is an acknowledgement or is for a stream, and no response can report a failure.
 */
bool jetstream_is_unconfirmed_write(struct jetstream_client *client, const struct subject_message *message);

/* Returns the name of a request under $JS.API, or NULL after the last. Tests use it to cover all of them. */
const char *jetstream_operation_name(size_t index);
/* Does the same for the other subjects that jetstream_execute handles. */
const char *jetstream_subject_name(size_t index);

#endif

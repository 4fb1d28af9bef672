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
/* Returns true for the subjects that jetstream_execute handles. */
bool jetstream_owns_subject(const char *subject);
/* Stores a message that subject_publish has accepted, if a stream captures its subject. Returns true in that
 * case, so the caller must not report that there are no responders. `may_be_stale` is true if this node has
 * no routing lease. The message is then stored only once a lease has confirmed its stream. Unless `warning`
 * is NULL, it may be set to a static text for a publisher that gets no response. */
bool jetstream_capture(struct jetstream_client *client, const struct subject_message *message,
                       bool may_be_stale, const char **warning);
/* Passes a message that jetstream_execute is about to handle to the subscribers and the stream of its
 * subject. */
void jetstream_show(struct jetstream_client *client, const struct subject_message *request,
                    bool may_be_stale);
/* Sends the node's own message, which has no reply subject, to the subscribers and the stream of its subject.
 * The stream misses it while too many are pending. */
void jetstream_announce(struct jetstream *js, const struct subject_message *message);
/* Returns true if the message is an acknowledgement or is for a stream, and no response can report a failure.
 */
bool jetstream_is_unconfirmed_write(struct jetstream_client *client, const struct subject_message *message);

/* Returns the name of a request under $JS.API, or NULL after the last. Tests use it to cover all of them. */
const char *jetstream_operation_name(size_t index);
/* Does the same for the other subjects that jetstream_execute handles. */
const char *jetstream_subject_name(size_t index);

#endif

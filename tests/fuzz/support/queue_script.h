/* The application and the node's pushes for the scripts of fuzz_client.c that use queues. The application has
 * one sender and one receiver. Every accepted message and request must get exactly one result. */
#ifndef FUZZ_SUPPORT_QUEUE_SCRIPT_H
#define FUZZ_SUPPORT_QUEUE_SCRIPT_H

#include "client/core/core.h"
#include "proto/frame.h"

struct queue_script;

/* `now_ns` is the core's clock, and must outlive the script. */
struct queue_script *queue_script_open(struct core *core, const uint64_t *now_ns);
void queue_script_close(struct queue_script *q);
/* Passes the application's changes to the core. */
void queue_script_wake(struct queue_script *q);
/* Checks a request of the client, and notes the id of its sender or receiver. */
void queue_script_note_request(struct queue_script *q, const struct frame_head *head, const uint8_t *header);

/* These two functions perform the application call that `choice` selects. */
void queue_script_send(struct queue_script *q, uint8_t choice);
void queue_script_receive(struct queue_script *q, uint8_t choice);
/* Appends a QUEUE_DELIVER or QUEUE_REPLY frame. `extra` follows its header, so it can override any field. */
void queue_script_push(struct queue_script *q, uint8_t choice, const uint8_t *extra, size_t extra_size,
                       struct bytes *frame);

#endif

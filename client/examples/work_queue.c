/* A work queue: four threads share 100 jobs (docs/how-to/work-queue.md).
 *
 *     example_work_queue 127.0.0.1:9192 */
#include <flotilla_queues.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

enum { TIMEOUT_MS = 30000 };

static void check(int status, const char *error)
{
    if (status != 0) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
}

enum { JOBS = 100, WORKERS = 4 };

static atomic_int done;

static void send_jobs(struct flotilla_client *client)
{
    struct flotilla_sender *sender;
    char error[512];

    check(flotilla_sender_create(&sender, client, NULL, NULL, NULL, error, sizeof(error)), error);
    for (int i = 0; i < JOBS; i++) {
        char body[32];
        int size = snprintf(body, sizeof(body), "photo-%d.jpg", i);
        struct flotilla_outgoing job = FLOTILLA_OUTGOING(.body = body, .body_size = (size_t)size);
        check(flotilla_send_async(sender, "thumbnails", &job, NULL, error, sizeof(error)), error);
    }
    check(flotilla_sender_flush(sender, -1, error, sizeof(error)),
          error); /* The jobs are on disk after this call. */
    flotilla_sender_destroy(sender);
}

static void *work(void *receiver)
{
    const struct flotilla_message *job;
    char error[512];
    int status;

    while ((status = flotilla_receive(receiver, -1, &job, error, sizeof(error))) == 0) {
        printf("resizing %.*s\n", (int)job->body_size, (const char *)job->body);
        flotilla_ack(job, NULL, 0); /* Acknowledge last, so that a crash cannot lose the job. */
        if (++done == JOBS)
            flotilla_receiver_stop(receiver);
    }
    if (status != FLOTILLA_ERR_CLOSED)
        check(status, error);
    return NULL;
}

static void run_workers(struct flotilla_client *client)
{
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_receiver *receiver;
    pthread_t workers[WORKERS];
    char error[512];

    /* One job per thread leaves the rest of the queue to other processes. */
    check(flotilla_options_set(options, "prefetch.messages", "4", error, sizeof(error)), error);
    check(
        flotilla_receiver_create(&receiver, client, "thumbnails", options, TIMEOUT_MS, error, sizeof(error)),
        error);
    flotilla_options_destroy(options);
    for (int i = 0; i < WORKERS; i++)
        check(pthread_create(&workers[i], NULL, work, receiver), "cannot start a thread");
    for (int i = 0; i < WORKERS; i++)
        pthread_join(workers[i], NULL);
    flotilla_receiver_destroy(receiver); /* Commits the last acknowledgements. */
}

int main(int argc, char **argv)
{
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_client *client;
    char error[512];

    check(flotilla_options_set(options, "environment", "true", error, sizeof(error)), error);
    check(flotilla_client_create(&client, argc > 1 ? argv[1] : NULL, options, error, sizeof(error)), error);
    flotilla_options_destroy(options);
    check(flotilla_queue_create(client, &FLOTILLA_QUEUE(.name = "thumbnails"), TIMEOUT_MS, NULL, error,
                                sizeof(error)),
          error);
    send_jobs(client);
    run_workers(client);
    printf("%d jobs done\n", (int)done);
    flotilla_client_destroy(client);
    return 0;
}

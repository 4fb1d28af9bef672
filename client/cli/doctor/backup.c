/* Checks the settings of the backup by opening its bucket as the node does. */
#include "client/cli/doctor/doctor.h"
#include "node/archive/remote/location.h"
#include "node/env/linux/production.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define FILE_SCHEME "file://"

static int64_t wall_ms(void *env)
{
    return env_wall_ms(env);
}

/* Nothing is written, because the files would belong to the user of this command instead of the node's. */
static void check_directory(struct doctor_report *r, const struct node_config *config)
{
    char archive[1100], data[1100];
    struct stat a, d;
    doctor_nearest_existing(config->archive.url + strlen(FILE_SCHEME), archive, sizeof(archive));
    doctor_nearest_existing(config->data_dir, data, sizeof(data));
    if (access(archive, W_OK | X_OK) != 0) {
        doctor_advise(doctor_add(r, DOCTOR_CHANGE, "backup", "%s: %s", archive, strerror(errno)),
                      "give the node's user write access to the directory (checked as user %u)", geteuid());
    } else if (stat(archive, &a) == 0 && stat(data, &d) == 0 && a.st_dev == d.st_dev) {
        doctor_advise(
            doctor_add(r, DOCTOR_CONSIDER, "backup", "the archive is on the file system of the data"),
            "use a bucket, or a file system that all nodes share: this one would be lost with the data");
    } else {
        doctor_add(r, DOCTOR_FINE, "backup", "the key is valid, and %s is writable", archive);
    }
}

static void on_probed(struct bucket_req *req, int status)
{
    *(int *)req->data = status;
}

static void check_store(struct doctor_report *r, struct env *env, struct bucket *bucket)
{
    enum { PENDING = 1 };
    int status = PENDING;
    struct bucket_req req = {.data = &status};
    bucket_probe(bucket, &req, on_probed);
    while (status == PENDING) {
        env_run_once(env, true);
    }
    if (status == 0) {
        doctor_add(r, DOCTOR_FINE, "backup", "the key is valid, and the bucket accepts conditional writes");
    } else {
        doctor_advise(
            doctor_add(r, DOCTOR_CHANGE, "backup", "%s", req.error.message),
            "correct this, or run doctor with the node's credentials: the cluster would have no backup");
    }
}

/* Returns true unless the node's data needs another archive or key. */
static bool check_location(struct doctor_report *r, struct env *env, const struct node_config *config,
                           const struct bucket *bucket)
{
    struct error error;
    struct location_access access = location_access_of(&config->archive, bucket);
    if (location_file_is_readable(env, config->data_dir, &access, &error)) {
        return true;
    }
    doctor_advise(doctor_add(r, DOCTOR_CHANGE, "backup", "%s", error.message),
                  "restore the setting (docs/how-to/back-up.md): the node would not start");
    return false;
}

static void check_archive(struct doctor_report *r, struct env *env, const struct node_config *config,
                          struct bucket *bucket)
{
    if (bucket == NULL) {
        doctor_advise(doctor_add(r, DOCTOR_CONSIDER, "backup", "the cluster has no backup"),
                      "set archive (docs/how-to/back-up.md): replication does not undo a deletion, or "
                      "survive the loss of the site");
    } else if (strncmp(config->archive.url, FILE_SCHEME, strlen(FILE_SCHEME)) == 0) {
        check_directory(r, config);
    } else {
        check_store(r, env, bucket);
    }
}

void doctor_backup(struct doctor_report *r, const struct node_config *config)
{
    struct error error;
    struct bucket *bucket = NULL;
    struct env *env = env_uv_create(0);
    struct logger *logger = logger_create(STDERR_FILENO, config->node_id, LOG_ERROR, wall_ms, env);
    const struct bucket_options options = {
        .env = env, .logger = logger, .url = config->archive.url, .config = &config->archive};
    if (options.url[0] != '\0' && bucket_open(&options, &bucket, &error) != 0) {
        doctor_advise(doctor_add(r, DOCTOR_CHANGE, "backup", "%s", error.message),
                      "correct this, or run doctor as the node's user if a file is unreadable: the node "
                      "would not start");
    } else if (check_location(r, env, config, bucket)) {
        check_archive(r, env, config, bucket);
    }
    bucket_close(bucket);
    logger_destroy(logger);
    env_destroy(env);
}

/* Drives logins for the tests in this directory; see attempt.h. */
#include "tests/unit/session/login/attempt.h"

#include "proto/util/memory.h"

const struct login_channel encrypted = {.is_encrypted = true};

static void on_step_done(struct login *login, const struct login_result *result)
{
    struct attempt *a = container_of(login, struct attempt, login);
    a->status = result->status;
    a->is_done = result->is_done;
    a->lifetime_ms = result->lifetime_ms;
    snprintf(a->token, sizeof(a->token), "%.*s", (int)result->token.size,
             result->token.size > 0 ? result->token.data : "");
}

static void on_ended(struct login *login, const char *reason)
{
    container_of(login, struct attempt, login)->end_reason = reason;
}

void open_session(struct session *session, struct local_nodes *cluster, unsigned index)
{
    static const struct endpoint listener = {.name = "test", .protocol = "kafka"};
    session_init(session, &cluster->nodes[index]->service.sessions, &listener, "10.0.0.1:1");
}

int attempt_open_on(struct attempt *a, struct local_nodes *cluster, unsigned index,
                    const struct login_channel *channel)
{
    static const struct login_callbacks callbacks = {on_step_done, on_ended};
    *a = (struct attempt){.env = local_nodes_env(cluster, index)};
    open_session(&a->session, cluster, index);
    login_init(&a->login, &a->session, &callbacks);
    return login_set_channel(&a->login, channel);
}

void attempt_open(struct attempt *a, struct local_nodes *cluster, const struct login_channel *channel)
{
    assert_int_equal(attempt_open_on(a, cluster, 0, channel), 0);
}

int attempt_begin(struct attempt *a, const char *mechanism)
{
    return login_begin(&a->login, (struct sasl_text){mechanism, strlen(mechanism)});
}

bool is_set(void *status)
{
    return *(int *)status != PENDING;
}

void attempt_start_step(struct attempt *a, const char *token, size_t size)
{
    a->status = PENDING;
    login_step(&a->login, (struct sasl_text){token, size});
    assert_int_equal(a->status, PENDING);
}

int attempt_finish_step(struct attempt *a)
{
    uint64_t start_ms = env_now_ms(a->env);
    run_until(a->env, is_set, &a->status, WAIT_MS);
    a->step_ms = env_now_ms(a->env) - start_ms;
    return a->status;
}

int attempt_step(struct attempt *a, const char *token)
{
    attempt_start_step(a, token, strlen(token));
    return attempt_finish_step(a);
}

void scram_send_first(struct attempt *a)
{
    assert_int_equal(attempt_begin(a, scram_mechanism_name(a->scram.mechanism)), 0);
    assert_int_equal(attempt_step(a, a->scram.first), 0);
    assert_false(a->is_done);
    scram_client_receive(&a->scram, a->token, strlen(a->token));
}

void scram_begin(struct attempt *a, enum scram_mechanism mechanism, const char *user)
{
    scram_client_start(&a->scram, mechanism, user);
    scram_send_first(a);
}

int scram_finish(struct attempt *a, const char *password)
{
    scram_client_prove(&a->scram, password);
    int status = attempt_step(a, a->scram.final);
    assert_string_equal(a->token, status == 0 ? a->scram.server_final : "");
    return status;
}

int scram_log_in(struct attempt *a, const char *user, const char *password)
{
    scram_begin(a, SCRAM_SHA_256, user);
    return scram_finish(a, password);
}

void plain_start(struct attempt *a, const char *user, const char *password)
{
    char message[1024];
    assert_int_equal(attempt_begin(a, "PLAIN"), 0);
    attempt_start_step(a, message,
                       (size_t)snprintf(message, sizeof(message), "%c%s%c%s", 0, user, 0, password));
}

int plain_log_in(struct attempt *a, const char *user, const char *password)
{
    plain_start(a, user, password);
    return attempt_finish_step(a);
}

void assert_user_and_close(struct attempt *a, const char *user)
{
    assert_int_equal(login_admit(&a->login), user != NULL ? 0 : ERR_LOGIN_REQUIRED);
    assert_string_equal(a->session.user, user != NULL ? user : SESSION_ANONYMOUS);
    login_close(&a->login);
}

void on_changed(struct admin_req *req, int status)
{
    *(int *)req->data = status;
}

void change_user(struct local_nodes *cluster, const char *user, enum scram_mechanism mechanism,
                 const char *password)
{
    static const uint8_t salt[SCRAM_SALT_SIZE] = {1};
    uint8_t salted[SCRAM_KEY_MAX];
    const struct credential_change change = {mechanism, false,        SCRAM_ITERATIONS_MIN,     salt,
                                             salted,    sizeof(salt), scram_key_size(mechanism)};
    int status = PENDING;
    struct admin_req req = {.data = &status, .timeout_ms = WAIT_MS};
    struct session admin;
    open_session(&admin, cluster, 0);
    session_set_user(&admin, LOCAL_NODES_ADMIN);
    if (password == NULL) {
        admin_delete_user(&admin, &req, user, on_changed);
    } else {
        scram_salt_password(mechanism, password, strlen(password), salt, sizeof(salt), change.iterations,
                            salted);
        admin_alter_user(&admin, &req, user, USER_ANY, &change, 1, on_changed);
    }
    run_until(cluster->env, is_set, &status, WAIT_MS);
    assert_int_equal(status, 0);
}

const char *const login_users[] = {"alice", NULL};

void limit_lifetime(struct node_config *config)
{
    config->security.session_lifetime_ms = LIFETIME_MS;
}

int set_up_one(void **state)
{
    static struct local_nodes cluster;
    local_nodes_open_with_users(*state = &cluster, 1, 1, login_users, limit_lifetime);
    return 0;
}

int set_up_three(void **state)
{
    static struct local_nodes cluster;
    local_nodes_open_with_users(*state = &cluster, 1, 3, login_users, NULL);
    return 0;
}

struct login_channel with_certificate(struct local_nodes *cluster, const char *name, int64_t valid_ms)
{
    struct login_channel channel = {.is_encrypted = true,
                                    .certificate_expiry_ms = env_wall_ms(cluster->env) + valid_ms};
    strcpy(channel.certificate_name, name);
    return channel;
}

const char *stop_and_read_logs(struct local_nodes *cluster)
{
    static char text[256 * 1024];
    char path[2048];
    struct env_file *file;
    FILE *recent = tmpfile();
    logger_dump_recent(cluster->nodes[0]->logger, fileno(recent));
    local_nodes_stop_node(cluster, 0, true);
    snprintf(path, sizeof(path), "%s/audit.log", cluster->configs[0].data_dir);
    assert_int_equal(env_file_open(cluster->env, path, ENV_READ, &file), 0);
    size_t size = (size_t)env_file_read(file, text, sizeof(text) / 2, 0);
    env_file_close(cluster->env, file);
    rewind(recent);
    text[size + fread(text + size, 1, sizeof(text) / 2 - 1, recent)] = '\0';
    fclose(recent);
    return text;
}

/* Reads and changes libraft's configuration. */
#include "node/consensus/libraft_instance.h"
#include <stdio.h>

static enum server_role role_of(const struct raft_server *server)
{
    return server->role == RAFT_VOTER     ? SERVER_VOTER
           : server->role == RAFT_STANDBY ? SERVER_LEARNER
                                          : SERVER_SPARE;
}

unsigned libraft_servers(const struct libraft *lr, struct member_entry servers[RAFT_GROUP_MEMBERS_MAX])
{
    const struct raft_configuration *configuration = &lr->raft.configuration;
    ASSERT(configuration->n <= RAFT_GROUP_MEMBERS_MAX);
    for (unsigned i = 0; i < configuration->n; i++)
        servers[i] = (struct member_entry){(uint32_t)configuration->servers[i].id,
                                           role_of(&configuration->servers[i])};
    return configuration->n;
}

uint32_t libraft_first_spare(const struct libraft *lr)
{
    for (unsigned i = 0; i < lr->raft.configuration.n; i++)
        if (lr->raft.configuration.servers[i].role == RAFT_SPARE)
            return (uint32_t)lr->raft.configuration.servers[i].id;
    return 0;
}

uint64_t libraft_configuration_index(const struct libraft *lr)
{
    const struct raft *r = &lr->raft;
    if (r->configuration.n == 0)
        return 0;
    return r->configuration_uncommitted_index != 0 ? r->configuration_uncommitted_index
                                                   : r->configuration_index;
}

bool libraft_is_changing(const struct libraft *lr)
{
    return lr->raft.configuration_uncommitted_index != 0;
}

/* The change is observed through libraft_is_changing instead. */
static void on_changed(struct raft_change *req, int status)
{
    (void)req;
    (void)status;
}

void libraft_change(struct libraft *lr, struct member_entry server)
{
    struct raft *r = &lr->raft;
    char address[16];
    int rv;
    snprintf(address, sizeof address, "%u", server.node_id);
    if (server.role == SERVER_SPARE)
        rv = raft_add(r, &lr->change_req, server.node_id, address, on_changed);
    else if (server.role == SERVER_ABSENT)
        rv = raft_remove(r, &lr->change_req, server.node_id, on_changed);
    else
        rv = raft_assign(r, &lr->change_req, server.node_id,
                         server.role == SERVER_VOTER ? RAFT_VOTER : RAFT_STANDBY, on_changed);
    ASSERT(rv == 0);
}

void membership_clean_entry(const struct raft_entry *entry)
{
    struct raft_configuration configuration;
    if (configuration_decode(entry->buf.base, entry->buf.len, &configuration) != 0)
        return;
    configuration_clear_padding(&configuration, entry->buf);
    raft_configuration_close(&configuration);
}

void membership_record_entry(struct libraft *lr, const struct log_entry *entry)
{
    struct raft_configuration configuration;
    if (entry->kind != LOG_CHANGE ||
        configuration_decode(entry->bytes.data, entry->bytes.size, &configuration) != 0)
        return;
    /* A leader never removes itself, so a follower can be the only voter only in a configuration of the past.
     */
    bool is_only_voter =
        lr->raft.state == RAFT_LEADER && configuration_only_voter(&configuration) == lr->raft.id;
    members_record(lr->group, (struct journal_members){entry->term, entry->index, is_only_voter});
    raft_configuration_close(&configuration);
}

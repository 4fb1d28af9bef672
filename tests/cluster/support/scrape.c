/* Fetches a node's HTTP endpoints and parses its metrics. */
#include "tests/cluster/support/scrape.h"

#include "tests/cluster/support/users.h"
#include <curl/curl.h>
#include <stdlib.h>
#include <string.h>

enum { TIMEOUT_MS = 10000 };

static bool set_text(CURL *curl, CURLoption option, const char *text)
{
    return text[0] == 0 || curl_easy_setopt(curl, option, text) == CURLE_OK;
}

static bool set_token(CURL *curl, const char *path)
{
    char token[16384];
    FILE *file = fopen(path, "re");
    bool ok = file != NULL && fscanf(file, "%16383s", token) == 1;
    if (file != NULL) {
        fclose(file);
    }
    return ok && set_text(curl, CURLOPT_XOAUTH2_BEARER, token) &&
           curl_easy_setopt(curl, CURLOPT_HTTPAUTH, CURLAUTH_BEARER) == CURLE_OK;
}

static bool set_login(CURL *curl, const struct client_profile *p)
{
    char password[USER_PASSWORD_SIZE] = "";
    return set_text(curl, CURLOPT_CAINFO, p->ca_file) && set_text(curl, CURLOPT_SSLCERT, p->cert_file) &&
           set_text(curl, CURLOPT_SSLKEY, p->key_file) && set_text(curl, CURLOPT_USERNAME, p->user) &&
           (p->token_file[0] == 0 || set_token(curl, p->token_file)) &&
           (p->password_file[0] == 0 || user_read_password(p, password)) &&
           set_text(curl, CURLOPT_PASSWORD, password[0] != 0 ? password : p->password);
}

char *scrape_address(const char *address, const struct client_profile *profile, const char *path, int *status)
{
    bool is_secure = profile != NULL;
    char url[2048], route[512], *text = NULL;
    size_t size;
    struct curl_slist routes = {.data = route};
    long code = 0;
    CURL *curl = curl_easy_init();
    FILE *body = open_memstream(&text, &size);
    if (curl == NULL || body == NULL) {
        abort();
    }
    snprintf(url, sizeof(url), "%s://%s%s", is_secure ? "https" : "http",
             is_secure && profile->server_name[0] != 0 ? profile->server_name : address, path);
    snprintf(route, sizeof(route), "::%s", address);
    curl_easy_setopt(curl, CURLOPT_CONNECT_TO, &routes);
    curl_easy_setopt(curl, CURLOPT_URL, url);
    curl_easy_setopt(curl, CURLOPT_PROXY, "");
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)TIMEOUT_MS);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, body);
    bool ok = (!is_secure || set_login(curl, profile)) && curl_easy_perform(curl) == CURLE_OK;
    curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &code);
    curl_easy_cleanup(curl);
    if (fclose(body) != 0 || !ok) {
        free(text);
        return NULL;
    }
    if (status != NULL) {
        *status = (int)code;
    }
    return text;
}

char *scrape(const struct local_node *node, const struct client_profile *profile, const char *path,
             int *status)
{
    char address[32];
    snprintf(address, sizeof(address), "%s:%u", node->host, local_port(node, "http"));
    return scrape_address(address, profile != NULL && profile->ca_file[0] != 0 ? profile : NULL, path,
                          status);
}

double scrape_sum(const char *page, const char *series)
{
    double sum = 0;
    bool found = false;
    size_t length = strlen(series);
    for (const char *line = page, *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
        const char *value = memrchr(line, ' ', (size_t)(end - line));
        if (value != NULL && strncmp(line, series, length) == 0 &&
            (strchr(series, '{') != NULL || line[length] == ' ' || line[length] == '{')) {
            sum += strtod(value, NULL);
            found = true;
        }
    }
    return found ? sum : -1;
}

double scrape_metric(const struct local_node *node, const struct client_profile *profile, const char *series)
{
    char *page = scrape(node, profile, "/metrics", NULL);
    double sum = page != NULL ? scrape_sum(page, series) : -1;
    free(page);
    return sum;
}

/* Fetches a node's HTTP endpoints and parses its metrics. */
#include "tests/cluster/support/scrape.h"

#include "tests/cluster/support/users.h"
#include <curl/curl.h>
#include <stdlib.h>
#include <string.h>

enum { TIMEOUT_MS = 10000 };

static bool set_login(CURL *curl, const struct cli_profile *profile)
{
    char password[USER_PASSWORD_SIZE];
    return user_read_password(profile, password) &&
           curl_easy_setopt(curl, CURLOPT_CAINFO, profile->ca_file) == CURLE_OK &&
           curl_easy_setopt(curl, CURLOPT_USERNAME, profile->user) == CURLE_OK &&
           curl_easy_setopt(curl, CURLOPT_PASSWORD, password) == CURLE_OK;
}

char *scrape(const struct local_node *node, const struct cli_profile *profile, const char *path, int *status)
{
    bool is_secure = profile != NULL && profile->ca_file[0] != 0;
    char url[300], *text = NULL;
    size_t size;
    long code = 0;
    CURL *curl = curl_easy_init();
    FILE *body = open_memstream(&text, &size);
    if (curl == NULL || body == NULL) {
        abort();
    }
    snprintf(url, sizeof(url), "%s://%s:%u%s", is_secure ? "https" : "http", node->host,
             local_port(node, "http"), path);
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

double scrape_metric(const struct local_node *node, const struct cli_profile *profile, const char *series)
{
    char *text = scrape(node, profile, "/metrics", NULL), *rest = NULL;
    double sum = 0;
    bool found = false;
    size_t length = strlen(series);
    for (char *line = text != NULL ? strtok_r(text, "\n", &rest) : NULL; line != NULL;
         line = strtok_r(NULL, "\n", &rest)) {
        bool name_matches = strchr(series, '{') != NULL || line[length] == ' ' || line[length] == '{';
        if (strncmp(line, series, length) == 0 && name_matches && strrchr(line, ' ') != NULL) {
            sum += strtod(strrchr(line, ' ') + 1, NULL);
            found = true;
        }
    }
    free(text);
    return found ? sum : -1;
}

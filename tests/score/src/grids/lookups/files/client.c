// Repeats the lookups of a plan, each in a thread, and logs their results. plan.rs describes both formats.
// It uses the C library's resolver, c-ares, or an nginx in the same pod.
#include <arpa/inet.h>
#include <netdb.h>
#include <pthread.h>
#include <resolv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/select.h>
#include <time.h>
#include <unistd.h>

struct step {
    int pause;
    char mode[8], name[256];
};

static int is(const struct step *step, const char *mode) { return !strcmp(step->mode, mode); }

static int family(const struct step *step) {
    return is(step, "ipv4") ? AF_INET : is(step, "ipv6") ? AF_INET6 : AF_UNSPEC;
}

// Each look_up() returns NULL, or the error.
#if defined WITH_ARES
#include <ares.h>

static void done(void *result, int status, int timeouts, struct ares_addrinfo *found) {
    *(int *)result = status == ARES_SUCCESS && !(found && found->nodes) ? ARES_ENODATA : status;
    if (found) ares_freeaddrinfo(found);
}

static const char *look_up(const struct step *step) {
    // Older versions do not read these two limits from resolv.conf.
    struct ares_options options = {.timeout = 2000, .tries = 2, .flags = is(step, "tcp") ? ARES_FLAG_USEVC : 0};
    struct ares_addrinfo_hints hints = {.ai_family = family(step), .ai_flags = ARES_AI_NOSORT};
    ares_channel channel;
    int status = ares_init_options(&channel, &options, ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_FLAGS);
    if (status) return ares_strerror(status);
    ares_getaddrinfo(channel, step->name, NULL, &hints, done, &status);
    for (;;) {
        fd_set readers, writers;
        struct timeval limit;
        FD_ZERO(&readers);
        FD_ZERO(&writers);
        int count = ares_fds(channel, &readers, &writers);
        if (!count) break;
        select(count, &readers, &writers, NULL, ares_timeout(channel, NULL, &limit));
        ares_process(channel, &readers, &writers);
    }
    ares_destroy(channel);
    return status ? ares_strerror(status) : NULL;
}
#elif defined WITH_NGINX
#include <sys/un.h>

// nginx looks up the request's host. A Unix socket keeps its error responses out of the verdict.
static const char *look_up(const struct step *step) {
    struct sockaddr_un nginx = {AF_UNIX, "/tmp/nginx.sock"};
    char response[1024] = "";
    int connection = socket(AF_UNIX, SOCK_STREAM, 0);
    if (!connect(connection, (struct sockaddr *)&nginx, sizeof nginx)) {
        dprintf(connection, "GET /%s HTTP/1.0\r\nHost: %s\r\n\r\n", step->mode, step->name);
        recv(connection, response, sizeof response - 1, MSG_WAITALL);
    }
    close(connection);
    return strstr(response, " 200 OK") ? NULL : *response ? "error response" : "no response";
}
#else
static const char *look_up(const struct step *step) {
    struct addrinfo hints = {.ai_family = family(step), .ai_socktype = SOCK_STREAM}, *found;
    if (is(step, "tcp")) {
        // Each thread has its own _res.
        res_init();
        _res.options |= RES_USEVC;
    }
    int status = getaddrinfo(step->name, NULL, &hints, &found);
    if (status) return gai_strerror(status);
    freeaddrinfo(found);
    return NULL;
}
#endif

static long long milliseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static void *run(void *argument) {
    const struct step *step = argument;
    long long start = milliseconds();
    const char *error = look_up(step);
    printf("%lld %lld %s %s %s\n", start, milliseconds() - start, step->mode, step->name, error ? error : "ok");
    return NULL;
}

int main(int count, char **arguments) {
    static struct step plan[4096];
    FILE *file = fopen(arguments[1], "r");
    int steps = 0;
    while (file && steps < 4096 && fscanf(file, "%d %7s %255s", &plan[steps].pause, plan[steps].mode, plan[steps].name) == 3)
        steps++;
    if (!steps) return 1;
    setvbuf(stdout, NULL, _IOLBF, 0);
    for (int next = 0;; next = (next + 1) % steps) {
        pthread_t thread;
        if (!pthread_create(&thread, NULL, run, &plan[next])) pthread_detach(thread);
        if (plan[next].pause) usleep(plan[next].pause * 1000);
    }
}

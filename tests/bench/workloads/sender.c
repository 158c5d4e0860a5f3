/* Sends the requests of a plan to a server of this machine, counts the replies, and ends at the first error reply.
 *
 *     sender PORT PLAN LOGIN tls|plain
 *
 * LOGIN is empty, or the request that each client sends first.
 * sender.py writes the plan, in which requests are encoded but for their numbers and values. Once all clients are connected the
 * program prints "ready". For each line "REQUESTS CLIENTS RATE" of its input it then sends so many requests through so many clients, waits
 * for all replies, and prints "done SECONDS EMPTY_REPLIES". A failure is a line "failed REASON".
 *
 * Unless the rate is 0, so many requests a second come due at random times, and each goes to the client that has
 * been free longest. As in a cache, a client that gets an empty reply sends the plan's last command for the same key. "done" is followed by
 * three more figures: the seconds from when a request was due until its reply, at the percentiles 50, 99 and 99.9.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <math.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define PATIENCE_MS 60000
/* Clients that are not counted have received everything when nothing has come for so long. */
#define QUIET_MS 3
/* Random values start at one of so many places of the random bytes. */
#define PLACES (1 << 20)
/* If the file PLAN.data exists, its bytes stand for the random ones. */
static char data_path[4096];
#define WORD_PARTS 64
#define LINE 200
#define EVENTS 256

enum role { COUNTED = 'C', BLOCKED = 'B', LISTENING = 'L' };
enum kind { TEXT = 'T', WORD = 'W', KEY = 'K', SAME = '=', DATA = 'D', CLIENT = 'C', CYCLE = 'Y', SERIAL = 'S', NOW = 'N', CURSOR = 'U' };

/* The size of a WORD is the number of parts after it that make it up. */
struct part {
    char kind, *text;
    long size;
};

struct command {
    long ratio, count;
    char pattern;
    struct part *parts;
};

struct group {
    char role, *data;
    long clients, depth, reconnects, first, span, step, least, most, random, count, cycle;
    struct command *commands;
};

struct client {
    struct group *group;
    int socket;
    SSL *session;
    /* Its place in the cycle of commands, and the next key of each command that goes through the keys in order. */
    long number, command, repeats, cycles, *positions;
    uint64_t key, cursor;
    char *unsent;
    long unsent_size, unsent_at;
    /* Replies that are due, elements that the current reply lacks and has, and bytes of a string to pass over. */
    long due, lacking, elements, skip;
    int scans, at_cursor, line_size;
    char line[LINE];
    /* At a fixed rate: when its request was due, whether that follows a miss, and the next free client. */
    double due_at;
    int refills;
    struct client *next_free;
};

static int port, poller;
static long unsent_requests, due_replies, empty_replies, out_size, out_room;
static uint64_t serial, now_ms;
static char *out, *login;
static SSL_CTX *tls;
static long rate, latency_count;
static double *latencies;
static struct client *first_free, *last_free;

static void fail(const char *reason) {
    printf("failed %s\n", reason);
    exit(1);
}

static void check(int holds) {
    if (!holds) fail(strerror(errno));
}

static void *allocate(long count, long size) {
    void *memory = calloc(count + 1, size);
    check(memory != NULL);
    return memory;
}

static double seconds(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static uint64_t draw(void) {
    static uint64_t state = 88172645463325252u;
    state ^= state << 13;
    state ^= state >> 7;
    return state ^= state << 17;
}

/* The plan. */

static void read_command(FILE *plan, struct command *command) {
    if (fscanf(plan, "%ld %c %ld", &command->ratio, &command->pattern, &command->count) != 3) fail("a bad command in the plan");
    command->parts = allocate(command->count, sizeof(struct part));
    for (struct part *part = command->parts; part < command->parts + command->count; part++) {
        if (fscanf(plan, " %c %ld", &part->kind, &part->size) != 2 || fgetc(plan) != '\n') fail("a bad part in the plan");
        if (part->kind == WORD && part->size > WORD_PARTS) fail("a word has too many parts");
        if (part->kind != TEXT) continue;
        part->text = allocate(part->size, 1);
        if (fread(part->text, part->size, 1, plan) != 1) fail("the plan is cut short");
    }
}

static void read_group(FILE *plan, struct group *group) {
    if (fscanf(plan, " %c %ld %ld %ld %ld %ld %ld %ld %ld %ld %ld", &group->role, &group->clients, &group->depth, &group->reconnects,
               &group->first, &group->span, &group->step, &group->least, &group->most, &group->random, &group->count) != 11)
        fail("a bad group in the plan");
    group->commands = allocate(group->count, sizeof(struct command));
    for (long index = 0; index < group->count; index++) {
        read_command(plan, &group->commands[index]);
        group->cycle += group->commands[index].ratio;
    }
    long words = (group->most + (group->random ? PLACES : 0)) / 8 + 1;
    uint64_t *data = allocate(words, 8);
    memset(data, 'x', words * 8);
    for (long index = 0; group->random && index < words; index++) data[index] = draw();
    FILE *given = group->random ? fopen(data_path, "rb") : NULL;
    if (given && (fread(data, 8, words, given) != (size_t)words || fclose(given))) fail("too little data beside the plan");
    group->data = (char *)data;
}

/* Requests. */

static void append(const char *bytes, long size) {
    if (out_size + size > out_room) check((out = realloc(out, out_room = 2 * (out_size + size))) != NULL);
    memcpy(out + out_size, bytes, size);
    out_size += size;
}

/* Writes a number so that it ends before `end`, and returns its start. */
static char *digits(char *end, uint64_t number, int width) {
    do *--end = '0' + number % 10;
    while ((number /= 10) | (--width > 0));
    return end;
}

static uint64_t next_key(struct client *client) {
    struct group *group = client->group;
    uint64_t span = group->span;
    switch (group->commands[client->command].pattern) {
    case 'R': return group->first + draw() % span;
    /* Nearly Gaussian, with a sixth of the range as the deviation. */
    case 'G': return group->first + (draw() % span + draw() % span + draw() % span) / 3;
    /* Nearly Zipf's distribution, with the exponent 1. */
    case 'Z': return group->first + ((uint64_t)pow(span + 1, (draw() >> 11) * 0x1p-53) - 1) % span;
    default: return group->first + client->positions[client->command]++ * group->step % span;
    }
}

static uint64_t number_for(struct client *client, char kind) {
    switch (kind) {
    case KEY: return client->refills ? client->key : (client->key = next_key(client));
    case SAME: return client->key;
    case CLIENT: return client->number;
    case CYCLE: return client->cycles + 1;
    case SERIAL: return ++serial;
    case NOW: return now_ms;
    case CURSOR: client->scans = 1; return client->cursor;
    default: fail("an unknown part in the plan"); return 0;
    }
}

static void append_word(struct client *client, const struct part *parts, long count) {
    struct group *group = client->group;
    struct part filled[WORD_PARTS];
    char numbers[WORD_PARTS][20], head[24];
    long size = 0;
    for (long index = 0; index < count; index++) {
        struct part *part = &filled[index];
        *part = parts[index];
        if (part->kind == DATA) {
            part->size = group->least + (group->most > group->least ? draw() % (group->most - group->least + 1) : 0);
            part->text = group->data + (group->random ? draw() % PLACES : 0);
        } else if (part->kind != TEXT) {
            char *end = numbers[index] + sizeof numbers[index];
            part->text = digits(end, number_for(client, part->kind), part->kind == CLIENT ? 4 : 1);
            part->size = end - part->text;
        }
        size += part->size;
    }
    char *start = digits(head + sizeof head, size, 1);
    *--start = '$';
    append(start, head + sizeof head - start);
    append("\r\n", 2);
    for (struct part *part = filled; part < filled + count; part++) {
        append(part->text, part->size);
        if (part->kind == DATA && group->random && part->size >= 8) {
            /* Two values that start at the same place still differ. */
            uint64_t stamp = draw();
            memcpy(out + out_size - part->size, &stamp, 8);
        }
    }
    append("\r\n", 2);
}

static void advance(struct client *client) {
    if (++client->repeats < client->group->commands[client->command].ratio) return;
    client->repeats = 0;
    if (++client->command < client->group->count) return;
    client->command = 0;
    client->cycles++;
}

static void append_request(struct client *client) {
    struct command *command = &client->group->commands[client->refills ? client->group->count - 1 : client->command];
    for (struct part *part = command->parts; part < command->parts + command->count; part++) {
        if (part->kind == TEXT) {
            append(part->text, part->size);
        } else {
            append_word(client, part + 1, part->size);
            part += part->size;
        }
    }
    if (!client->refills) advance(client);
}

static void watch(struct client *client, int operation, int events) {
    check(epoll_ctl(poller, operation, client->socket, &(struct epoll_event){events, {.ptr = client}}) == 0);
}

static long send_some(struct client *client, const char *bytes, long size) {
    long sent = tls ? SSL_write(client->session, bytes, size) : send(client->socket, bytes, size, MSG_DONTWAIT | MSG_NOSIGNAL);
    check(sent >= 0 || errno == EAGAIN);
    return sent < 0 ? 0 : sent;
}

static void send_rest(struct client *client) {
    client->unsent_at += send_some(client, client->unsent + client->unsent_at, client->unsent_size - client->unsent_at);
    if (client->unsent_at < client->unsent_size) return;
    free(client->unsent);
    client->unsent = NULL;
    watch(client, EPOLL_CTL_MOD, EPOLLIN);
}

static void send_requests(struct client *client, long count) {
    out_size = 0;
    for (long index = 0; index < count; index++) append_request(client);
    client->due = count;
    long sent = send_some(client, out, out_size);
    if (sent == out_size) return;
    client->unsent_size = out_size - sent;
    client->unsent_at = 0;
    check((client->unsent = malloc(client->unsent_size)) != NULL);
    memcpy(client->unsent, out + sent, client->unsent_size);
    watch(client, EPOLL_CTL_MOD, EPOLLIN | EPOLLOUT);
}

/* Returns 0 if nothing has come. With TLS it reads one record, so the poller reports the next one. */
static long receive_some(struct client *client, char *bytes, long room) {
    long size = tls ? SSL_read(client->session, bytes, room) : recv(client->socket, bytes, room, MSG_DONTWAIT);
    if (size < 0 && (tls ? SSL_get_error(client->session, size) == SSL_ERROR_WANT_READ : errno == EAGAIN)) return 0;
    if (size <= 0) fail("the server closed a connection");
    return size;
}

/* Sends a short request, and waits for its reply, which must be a status. */
static void call(struct client *client, const char *request) {
    char reply[LINE];
    send_some(client, request, strlen(request));
    do check(poll(&(struct pollfd){.fd = client->socket, .events = POLLIN}, 1, PATIENCE_MS) == 1);
    while (!receive_some(client, reply, sizeof reply));
    if (*reply != '+') fail("the server refuses a client");
}

static void connect_client(struct client *client) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    check((client->socket = socket(AF_INET, SOCK_STREAM, 0)) >= 0);
    setsockopt(client->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    /* Closed connections would otherwise use up the ports. */
    setsockopt(client->socket, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
    check(connect(client->socket, (struct sockaddr *)&address, sizeof address) == 0);
    if (tls) {
        SSL_free(client->session);
        client->session = SSL_new(tls);
        if (!SSL_set_fd(client->session, client->socket) || SSL_connect(client->session) != 1) fail("the TLS handshake has failed");
        check(fcntl(client->socket, F_SETFL, O_NONBLOCK) == 0);
    }
    if (*login) call(client, login);
    watch(client, EPOLL_CTL_ADD, EPOLLIN);
}

static void send_pipeline(struct client *client) {
    long count = unsent_requests < client->group->depth ? unsent_requests : client->group->depth;
    if (!count) return;
    if (client->group->reconnects) {
        close(client->socket);
        connect_client(client);
    }
    unsent_requests -= count;
    due_replies += count;
    send_requests(client, count);
}

static void send_due(struct client *client, double due_at) {
    client->due_at = due_at;
    due_replies++;
    send_requests(client, 1);
}

static void set_free(struct client *client) {
    client->next_free = NULL;
    *(first_free ? &last_free->next_free : &first_free) = client;
    last_free = client;
}

/* Replies. */

static void end_due(struct client *client, int was_empty) {
    double now = seconds(CLOCK_MONOTONIC);
    latencies[latency_count++] = now - client->due_at;
    client->refills = was_empty && !client->refills;
    if (client->refills) send_due(client, now);
    else set_free(client);
}

static void end_element(struct client *client) {
    if (--client->lacking) return;
    client->elements = 0;
    client->due--;
    due_replies -= client->group->role != BLOCKED;
}

/* A line has its line feed, unless it was too long to keep. */
static void take_line(struct client *client, char *line, long size) {
    if (client->at_cursor) {
        client->at_cursor = 0;
        client->cursor = strtoull(line, NULL, 10);
        end_element(client);
        return;
    }
    if (*line == '-' || *line == '!') {
        line[size - 2] = 0;
        fail(line + 1);
    }
    long number = 0;
    int negative = line[1] == '-';
    if (*line == '$' || *line == '*' || *line == '%' || *line == '~' || *line == '>' || *line == '=')
        for (char *digit = line + 1; *digit >= '0' && *digit <= '9'; digit++) number = 10 * number + *digit - '0';
    if (!client->elements++) {
        client->lacking = 1;
        int empty = *line != '+' && (negative || (line[1] == '0' && line[2] == '\r'));
        empty_replies += empty && client->group->role == COUNTED;
    }
    if ((*line == '$' || *line == '=') && !negative) {
        if (client->scans && client->elements == 2) client->at_cursor = 1;
        else client->skip = number + 2;
        return;
    }
    client->lacking += *line == '%' ? 2 * number : number;
    end_element(client);
}

static void take_bytes(struct client *client, char *at, char *end) {
    while (at < end && client->due) {
        if (client->skip) {
            long passed = client->skip < end - at ? client->skip : end - at;
            at += passed;
            if (!(client->skip -= passed)) end_element(client);
            continue;
        }
        char *next = at;
        while (next < end && *next++ != '\n') {}
        int whole = next[-1] == '\n';
        if (whole && !client->line_size) {
            take_line(client, at, next - at);
        } else {
            long kept = next - at < LINE - 1 - client->line_size ? next - at : LINE - 1 - client->line_size;
            memcpy(client->line + client->line_size, at, kept);
            client->line_size += kept;
            if (whole) {
                take_line(client, client->line, client->line_size);
                client->line_size = 0;
            }
        }
        at = next;
    }
}

static void receive(struct client *client) {
    static char in[1 << 18];
    long size = receive_some(client, in, sizeof in);
    if (!size) return;
    long empty_before = empty_replies;
    take_bytes(client, in, in + size);
    if (client->due) return;
    if (client->group->role == COUNTED && rate) end_due(client, empty_replies > empty_before);
    if (client->group->role == COUNTED && !rate) send_pipeline(client);
    if (client->group->role == BLOCKED) send_requests(client, 1);
}

/* Serves the clients that are ready within so many milliseconds, and returns whether there were any. */
static int serve(double milliseconds) {
    struct epoll_event events[EVENTS];
    struct timespec timeout = {milliseconds / 1000, fmod(milliseconds, 1000) * 1e6};
    int count = epoll_pwait2(poller, events, EVENTS, &timeout, NULL);
    check(count >= 0 || errno == EINTR);
    now_ms = seconds(CLOCK_REALTIME) * 1000;
    for (int index = 0; index < count; index++) {
        struct client *client = events[index].data.ptr;
        if (events[index].events & EPOLLOUT) send_rest(client);
        if (events[index].events & ~EPOLLOUT) receive(client);
    }
    return count != 0;
}

static void await_replies(void) {
    while (due_replies)
        if (!serve(PATIENCE_MS)) fail("the server does not reply");
}

static int compare(const void *left, const void *right) {
    return (*(double *)left > *(double *)right) - (*(double *)left < *(double *)right);
}

/* Sends all requests at the rate, and sorts their latencies. */
static void send_at_rate(void) {
    free(latencies);
    latencies = allocate(2 * unsent_requests, sizeof(double));
    latency_count = 0;
    check(prctl(PR_SET_TIMERSLACK, 1) == 0);
    for (double due_at = seconds(CLOCK_MONOTONIC), left; unsent_requests; unsent_requests--) {
        due_at -= log1p(-((draw() >> 11) * 0x1p-53)) / rate;
        while ((left = due_at - seconds(CLOCK_MONOTONIC)) > 0) serve(left * 1000);
        while (!first_free)
            if (!serve(PATIENCE_MS)) fail("the server does not reply");
        send_due(first_free, due_at);
        first_free = first_free->next_free;
    }
    await_replies();
    first_free = NULL;
    qsort(latencies, latency_count, sizeof(double), compare);
}

static struct client *start_group(struct group *group) {
    struct client *clients = allocate(group->clients, sizeof(struct client));
    for (long number = 0; number < group->clients; number++) {
        struct client *client = &clients[number];
        *client = (struct client){.group = group, .number = number, .positions = allocate(group->count, sizeof(long))};
        for (long index = 0; index < group->count; index++)
            if (group->commands[index].pattern == 'P') client->positions[index] = number * group->span / group->clients;
        /* Clients start all over a cycle with ratios, or a short run would never reach its last commands. */
        if (group->role == COUNTED && group->cycle > group->count)
            for (long ahead = fmod(number * 0.6180339887, 1) * group->cycle; ahead; ahead--) advance(client);
        connect_client(client);
        /* Waits until the server has accepted the clients, so that its queue of connections does not overflow. */
        if (number % 100 == 99 || number == group->clients - 1) call(client, "PING\r\n");
        if (group->role == BLOCKED) send_requests(client, 1);
        if (group->role == LISTENING) {
            due_replies += group->cycle;
            send_requests(client, group->cycle);
        }
    }
    await_replies();
    return clients;
}

int main(int count, char **arguments) {
    if (count != 5) fail("usage: sender PORT PLAN LOGIN tls|plain");
    setvbuf(stdout, NULL, _IOLBF, 0);
    port = atoi(arguments[1]);
    login = arguments[3];
    if (!strcmp(arguments[4], "tls")) {
        check((tls = SSL_CTX_new(TLS_client_method())) != NULL);
        SSL_CTX_set_mode(tls, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    }
    snprintf(data_path, sizeof data_path, "%s.data", arguments[2]);
    FILE *plan = fopen(arguments[2], "r");
    check(plan != NULL);
    check((poller = epoll_create1(0)) >= 0);
    long groups, active;
    if (fscanf(plan, "%ld", &groups) != 1 || groups < 1) fail("the plan has no group");
    /* The first group is the one that is counted. */
    struct client *counted = NULL;
    for (long index = 0; index < groups; index++) {
        struct group *group = allocate(1, sizeof(struct group));
        read_group(plan, group);
        struct client *clients = start_group(group);
        if (!index) counted = clients;
    }
    puts("ready");
    while (scanf("%ld %ld %ld", &unsent_requests, &active, &rate) == 3) {
        double began = seconds(CLOCK_MONOTONIC);
        now_ms = seconds(CLOCK_REALTIME) * 1000;
        empty_replies = 0;
        for (long number = 0; number < active && number < counted->group->clients; number++) (rate ? set_free : send_pipeline)(&counted[number]);
        if (rate) send_at_rate();
        await_replies();
        double ended = seconds(CLOCK_MONOTONIC);
        while (groups > 1 && serve(QUIET_MS)) ended = seconds(CLOCK_MONOTONIC);
        printf("done %.9f %ld", ended - began, empty_replies);
        for (int *share = (int[]){500, 990, 999, 0}; rate && *share; share++) printf(" %.9f", latencies[latency_count * *share / 1000]);
        puts("");
    }
    return 0;
}

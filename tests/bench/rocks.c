/* RocksDB under a thin RESP server, for cold.py: GET, SET and PING, and a thread for each client.
 *
 *     cc -O2 -pthread -o rocks tests/bench/rocks.c -lrocksdb && ./rocks --port 6379 --dir FOLDER
 *
 * Like the pool, its log survives kill -9 and is not synced. The SETs of one packet are one batch.
 */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define INPUT_BYTES (128 << 10)
#define WORDS_MAX 3

static rocksdb_t *db;
static rocksdb_readoptions_t *reading;
static rocksdb_writeoptions_t *writing;

struct request {
    long count, length[WORDS_MAX];
    char *word[WORDS_MAX];
};

static void check(const char *error) {
    if (error) {
        fprintf(stderr, "rocks: %s\n", error);
        exit(1);
    }
}

/* Where the request at `at` ends; NULL if it is not whole. Any line that is no array counts as PING. */
static char *parse(char *at, char *end, struct request *request) {
    char *line_end = memchr(at, '\n', end - at);
    if (!line_end)
        return NULL;
    request->count = *at == '*' ? atol(at + 1) : 0;
    at = line_end + 1;
    for (long i = 0; i < request->count; i++) {
        if (!(line_end = memchr(at, '\n', end - at)))
            return NULL;
        long length = atol(at + 1);
        if (length < 0 || end - line_end < length + 3)
            return NULL;
        if (i < WORDS_MAX)
            request->word[i] = line_end + 1, request->length[i] = length;
        at = line_end + length + 3;
    }
    return at;
}

static void commit(rocksdb_writebatch_t *batch) {
    char *error = NULL;
    if (rocksdb_writebatch_count(batch) > 0)
        rocksdb_write(db, writing, batch, &error);
    check(error);
    rocksdb_writebatch_clear(batch);
}

static void run(struct request *request, rocksdb_writebatch_t *batch, FILE *replies) {
    char **word = request->word, *error = NULL;
    if (request->count == 3 && !strncasecmp(word[0], "SET\r", 4)) {
        rocksdb_writebatch_put(batch, word[1], request->length[1], word[2], request->length[2]);
        fputs("+OK\r\n", replies);
    } else if (request->count == 2 && !strncasecmp(word[0], "GET\r", 4)) {
        size_t length;
        commit(batch);
        char *value = rocksdb_get(db, reading, word[1], request->length[1], &length, &error);
        check(error);
        fprintf(replies, "$%ld\r\n", value ? (long)length : -1);
        if (value)
            fwrite(value, 1, length, replies), fputs("\r\n", replies);
        rocksdb_free(value);
    } else {
        fputs(request->count <= 1 ? "+PONG\r\n" : "-ERR unknown command\r\n", replies);
    }
}

static void *serve(void *argument) {
    int client = (long)argument;
    char *input = malloc(INPUT_BYTES), *output;
    size_t output_bytes;
    FILE *replies = open_memstream(&output, &output_bytes);
    rocksdb_writebatch_t *batch = rocksdb_writebatch_create();
    for (long kept = 0, count; (count = read(client, input + kept, INPUT_BYTES - kept)) > 0;) {
        char *at = input, *end = input + kept + count;
        struct request request;
        for (char *next; (next = parse(at, end, &request)); at = next)
            run(&request, batch, replies);
        commit(batch);
        memmove(input, at, kept = end - at);
        fflush(replies);
        if (send(client, output, output_bytes, MSG_NOSIGNAL) < 0)
            break;
        rewind(replies);
    }
    rocksdb_writebatch_destroy(batch);
    fclose(replies);
    free(output), free(input), close(client);
    return NULL;
}

static void open_store(const char *folder) {
    rocksdb_block_based_table_options_t *table = rocksdb_block_based_options_create();
    rocksdb_block_based_options_set_filter_policy(table, rocksdb_filterpolicy_create_bloom_full(10));
    rocksdb_block_based_options_set_block_cache(table, rocksdb_cache_create_lru(64 << 20));
    rocksdb_options_t *options = rocksdb_options_create();
    rocksdb_options_set_block_based_table_factory(options, table);
    rocksdb_options_set_create_if_missing(options, 1);
    /* The values of the benchmark are all the same, which real ones are not. */
    rocksdb_options_set_compression(options, rocksdb_no_compression);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(options, 1);
    rocksdb_options_set_bytes_per_sync(options, 1 << 20);
    char *error = NULL;
    db = rocksdb_open(options, folder, &error);
    check(error);
    reading = rocksdb_readoptions_create(), writing = rocksdb_writeoptions_create();
}

int main(int count, char **words) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    for (int i = 1; i + 1 < count; i += 2) {
        if (!strcmp(words[i], "--port"))
            address.sin_port = htons(atoi(words[i + 1]));
        if (!strcmp(words[i], "--dir"))
            open_store(words[i + 1]);
    }
    check(db ? NULL : "usage: rocks --port PORT --dir FOLDER");
    int listener = socket(AF_INET, SOCK_STREAM, 0), yes = 1;
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
    if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 512))
        check("the port is taken");
    for (long client; (client = accept(listener, NULL, NULL)) >= 0;) {
        pthread_t thread;
        if (pthread_create(&thread, NULL, serve, (void *)client) == 0)
            pthread_detach(thread);
    }
}

/* What a program in C does with ZooKeeper, by its own library with threads. How it is called is told in clients.py. */
#define _GNU_SOURCE
#define THREADED
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <semaphore.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

/* Enough for every path and every number of this program. */
enum { SIZE = 256 };

static void expect(int wanted, int status, const char *what)
{
    if (status != wanted) {
        fprintf(stderr, "%s: %s where %s was expected\n", what, zerror(status), zerror(wanted));
        exit(1);
    }
}

/* Of a call, with the call as what is said if it fails. */
#define OK(call) expect(ZOK, call, #call)
#define REFUSED(status, call) expect(status, call, #call)
#define CHECK(condition) expect(ZOK, (condition) ? ZOK : ZSYSTEMERROR, #condition)

static void say(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    fflush(stdout);
}

/* Of a client: told to it by `heard`. */
struct session {
    sem_t connected;
    int speaks;
};

static void heard(zhandle_t *client, int type, int state, const char *path, void *context)
{
    struct session *session = context;
    (void)path;
    if (type == ZOO_SESSION_EVENT && state == ZOO_CONNECTED_STATE) {
        if (session->speaks)
            say("session %" PRIx64 "\n", (uint64_t)zoo_client_id(client)->client_id);
        sem_post(&session->connected);
    } else if (type == ZOO_SESSION_EVENT && state == ZOO_EXPIRED_SESSION_STATE) {
        say("expired\n");
        _exit(0);
    }
}

static zhandle_t *connected(const char *hosts, int timeout, struct session *session)
{
    sem_init(&session->connected, 0, 0);
    zhandle_t *client = zookeeper_init(hosts, heard, timeout, NULL, session, 0);
    CHECK(client != NULL);
    sem_wait(&session->connected);
    return client;
}

/* One that fires once. */
struct watch {
    sem_t fired;
    int type;
};

static void fire(zhandle_t *client, int type, int state, const char *path, void *context)
{
    struct watch *watch = context;
    (void)client, (void)state, (void)path;
    if (type == ZOO_SESSION_EVENT)
        return;
    watch->type = type;
    sem_post(&watch->fired);
}

static int event(struct watch *watch)
{
    sem_wait(&watch->fired);
    return watch->type;
}

static int create(zhandle_t *client, const char *path, int mode, char *created)
{
    return zoo_create(client, path, "0", 1, &ZOO_OPEN_ACL_UNSAFE, mode, created, created ? SIZE : 0);
}

static void synced(int status, const char *path, const void *context)
{
    (void)path;
    OK(status);
    sem_post((sem_t *)context);
}

static void catch_up(zhandle_t *client)
{
    sem_t done;
    sem_init(&done, 0, 0);
    OK(zoo_async(client, "/", synced, &done));
    sem_wait(&done);
}

static void authenticated(int status, const void *context)
{
    OK(status);
    sem_post((sem_t *)context);
}

static void authenticate(zhandle_t *client)
{
    sem_t done;
    sem_init(&done, 0, 0);
    OK(zoo_add_auth(client, "digest", "me:secret", 9, authenticated, &done));
    sem_wait(&done);
}

static void operations(const char *hosts)
{
    struct session sessions[2] = {0};
    zhandle_t *one = connected(hosts, 30000, &sessions[0]), *other = connected(hosts, 30000, &sessions[1]);
    char first[SIZE], second[SIZE], data[SIZE];
    struct Stat stat;
    int length = sizeof data;

    OK(create(one, "/c", ZOO_PERSISTENT, NULL));
    REFUSED(ZNODEEXISTS, create(one, "/c", ZOO_PERSISTENT, NULL));
    OK(create(one, "/c/ephemeral", ZOO_EPHEMERAL, NULL));
    REFUSED(ZNOCHILDRENFOREPHEMERALS, create(one, "/c/ephemeral/child", ZOO_PERSISTENT, NULL));
    OK(create(one, "/c/n-", ZOO_PERSISTENT_SEQUENTIAL, first));
    OK(create(one, "/c/n-", ZOO_EPHEMERAL_SEQUENTIAL, second));
    CHECK(!strcmp(first, "/c/n-0000000001") && !strcmp(second, "/c/n-0000000002"));
    REFUSED(ZNOTEMPTY, zoo_delete(one, "/c", -1));
    REFUSED(ZNONODE, zoo_delete(one, "/c/none", -1));
    say("ok nodes\n");

    OK(zoo_set2(one, "/c", "a", 1, 0, &stat));
    CHECK(stat.version == 1);
    REFUSED(ZBADVERSION, zoo_set(one, "/c", "b", 1, 0));
    REFUSED(ZBADVERSION, zoo_delete(one, first, 7));
    OK(zoo_get(one, "/c", 0, data, &length, NULL));
    CHECK(length == 1 && data[0] == 'a');
    say("ok versions\n");

    struct watch changed, children, made, gone;
    struct String_vector names;
    for (struct watch **each = (struct watch *[]){&changed, &children, &made, &gone, NULL}; *each; each++)
        sem_init(&(*each)->fired, 0, 0);
    catch_up(other);
    OK(zoo_wget(other, "/c", fire, &changed, data, &length, NULL));
    OK(zoo_wget_children(other, "/c", fire, &children, &names));
    CHECK(names.count == 3);
    deallocate_String_vector(&names);
    REFUSED(ZNONODE, zoo_wexists(other, "/c/new", fire, &made, &stat));
    OK(zoo_set(one, "/c", "c", 1, -1));
    OK(create(one, "/c/new", ZOO_PERSISTENT, NULL));
    CHECK(event(&changed) == ZOO_CHANGED_EVENT);
    CHECK(event(&children) == ZOO_CHILD_EVENT);
    CHECK(event(&made) == ZOO_CREATED_EVENT);
    say("ok watches\n");

    zoo_op_t several[4];
    zoo_op_result_t results[4];
    zoo_create_op_init(&several[0], "/c/multi", "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT, first, sizeof first);
    zoo_set_op_init(&several[1], "/c", "d", 1, 7, &stat);
    REFUSED(ZBADVERSION, zoo_multi(one, 2, several, results));
    REFUSED(ZNONODE, zoo_exists(one, "/c/multi", 0, NULL));
    zoo_set_op_init(&several[1], "/c", "d", 1, 2, &stat);
    zoo_check_op_init(&several[2], "/c", 3);
    zoo_delete_op_init(&several[3], "/c/new", 0);
    OK(zoo_multi(one, 4, several, results));
    CHECK(!strcmp(first, "/c/multi") && stat.version == 3);
    say("ok multi\n");

    struct ACL readable = {ZOO_PERM_READ, ZOO_ANYONE_ID_UNSAFE};
    struct ACL_vector read_only = {1, &readable}, found;
    authenticate(one);
    OK(zoo_create(one, "/c/mine", "x", 1, &ZOO_CREATOR_ALL_ACL, ZOO_PERSISTENT, NULL, 0));
    catch_up(other);
    length = sizeof data;
    REFUSED(ZNOAUTH, zoo_get(other, "/c/mine", 0, data, &length, NULL));
    authenticate(other);
    OK(zoo_get(other, "/c/mine", 0, data, &length, NULL));
    OK(zoo_set_acl(other, "/c/mine", 0, &read_only));
    OK(zoo_get_acl(other, "/c/mine", &found, &stat));
    CHECK(found.count == 1 && found.data[0].perms == ZOO_PERM_READ && stat.aversion == 1);
    deallocate_ACL_vector(&found);
    REFUSED(ZNOAUTH, zoo_set(one, "/c/mine", "y", 1, -1));
    say("ok acl\n");

    OK(zoo_wexists(other, "/c/ephemeral", fire, &gone, NULL));
    OK(zookeeper_close(one));
    CHECK(event(&gone) == ZOO_DELETED_EVENT);
    OK(zookeeper_close(other));
    say("ok sessions\n");
}

/* Whether the call has to be made again, since the connection was lost before the answer. */
static int lost(int status)
{
    if (status == ZINVALIDSTATE || status == ZSESSIONEXPIRED)
        pause(); /* `heard` ends the program. */
    if (status != ZCONNECTIONLOSS && status != ZOPERATIONTIMEOUT)
        return 0;
    usleep(50000);
    return 1;
}

#define AGAIN(status, call)   \
    do {                      \
        status = call;        \
    } while (lost(status))

struct worker {
    zhandle_t *client;
    const char *name;
    int log;
};

/* The first entry of ours in the lock, and the one before it; empty where there is none. */
static void entries(const struct worker *worker, char *mine, char *before)
{
    struct String_vector names;
    int status, lowest = -1, previous = -1;
    size_t length = strlen(worker->name);
    AGAIN(status, zoo_get_children(worker->client, "/work/lock", 0, &names));
    OK(status);
    *mine = *before = 0;
    for (int at = 0; at < names.count; at++) {
        int number = atoi(strchr(names.data[at], '-') + 1);
        if (!strncmp(names.data[at], worker->name, length) && names.data[at][length] == '-' && (lowest < 0 || number < lowest)) {
            lowest = number;
            snprintf(mine, SIZE, "/work/lock/%s", names.data[at]);
        }
    }
    for (int at = 0; at < names.count; at++) {
        int number = atoi(strchr(names.data[at], '-') + 1);
        if (number < lowest && number > previous) {
            previous = number;
            snprintf(before, SIZE, "/work/lock/%s", names.data[at]);
        }
    }
    deallocate_String_vector(&names);
}

static void lock(const struct worker *worker)
{
    char mine[SIZE], before[SIZE], path[SIZE], data[SIZE];
    int status;
    snprintf(path, sizeof path, "/work/lock/%s-", worker->name);
    for (entries(worker, mine, before); !*mine || *before; entries(worker, mine, before)) {
        if (!*mine) {
            /* If the connection is lost, the next look tells whether it is there. */
            status = create(worker->client, path, ZOO_EPHEMERAL_SEQUENTIAL, NULL);
            if (!lost(status))
                OK(status);
            continue;
        }
        struct watch gone;
        int length = sizeof data;
        sem_init(&gone.fired, 0, 0);
        AGAIN(status, zoo_wget(worker->client, before, fire, &gone, data, &length, NULL));
        if (status == ZOK)
            event(&gone);
        else
            REFUSED(ZNONODE, status);
    }
}

static void unlock(const struct worker *worker)
{
    char mine[SIZE], before[SIZE];
    int status;
    for (entries(worker, mine, before); *mine; entries(worker, mine, before)) {
        AGAIN(status, zoo_delete(worker->client, mine, -1));
        if (status != ZNONODE)
            OK(status);
    }
}

static int stored(const struct worker *worker, int *version)
{
    char data[SIZE] = {0};
    struct Stat stat;
    int status, length;
    do {
        length = sizeof data - 1;
        status = zoo_get(worker->client, "/work/count", 0, data, &length, &stat);
    } while (lost(status));
    OK(status);
    data[length] = 0;
    *version = stat.version;
    return atoi(data);
}

/* Adds one. Under the lock, a version that has changed means that our own write came through, and its answer did not. */
static int count(const struct worker *worker)
{
    char data[SIZE];
    int status, version, next = stored(worker, &version) + 1;
    int length = snprintf(data, sizeof data, "%d", next);
    AGAIN(status, zoo_set(worker->client, "/work/count", data, length, version));
    if (status == ZBADVERSION)
        CHECK(stored(worker, &version) == next);
    else
        OK(status);
    return next;
}

static void work(const char *hosts, const char *name, int timeout, const char *log)
{
    struct session session = {.speaks = 1};
    struct worker worker = {connected(hosts, timeout, &session), name, open(log, O_APPEND | O_CREAT | O_WRONLY, 0644)};
    for (const char **path = (const char *[]){"/work", "/work/lock", "/work/count", NULL}; *path; path++) {
        int status;
        AGAIN(status, create(worker.client, *path, ZOO_PERSISTENT, NULL));
        if (status != ZNODEEXISTS)
            OK(status);
    }
    /* There is something to be read when the input has ended. */
    while (poll(&(struct pollfd){0, POLLIN, 0}, 1, 0) == 0) {
        lock(&worker);
        dprintf(worker.log, "enter %s\n", name);
        say("counted %d\n", count(&worker));
        dprintf(worker.log, "leave %s\n", name);
        unlock(&worker);
    }
    int version;
    say("stored %d\n", stored(&worker, &version));
    OK(zookeeper_close(worker.client));
}

int main(int count, char **arguments)
{
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    if (count == 3 && !strcmp(arguments[1], "operations"))
        operations(arguments[2]);
    else if (count == 6 && !strcmp(arguments[1], "work"))
        work(arguments[2], arguments[3], atoi(arguments[4]), arguments[5]);
    else
        return 2;
    return 0;
}

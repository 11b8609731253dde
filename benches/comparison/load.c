// A producer and a consumer of librdkafka with its default settings. loads.py has the protocol and the method.

#include <err.h>
#include <inttypes.h>
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { MILLISECOND = 1000000, BUCKET_NANOSECONDS = 100000, PATIENCE_MS = 60000, BUCKETS = PATIENCE_MS * 10 };

struct load {
    char bootstrap[256], topic[256];
    int partitions, record_bytes, keys;
    int64_t rate, warm_up_ms, measured_ms, sent, acked, acked_in_time;
    _Atomic int64_t begin, end, received;
    atomic_bool is_over;
    rd_kafka_t *consumer;
    int latencies[BUCKETS];
};
static struct load load;

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000LL + time.tv_nsec;
}

static void sleep_for(int64_t nanoseconds) {
    nanosleep(&(struct timespec){nanoseconds / 1000000000, nanoseconds % 1000000000}, nullptr);
}

static void check(rd_kafka_resp_err_t error, const char *action) {
    if (error) errx(1, "cannot %s: %s", action, rd_kafka_err2str(error));
}

static void count_ack(rd_kafka_t *producer, const rd_kafka_message_t *message, void *unused) {
    if (message->err) return;
    int64_t time = now();
    load.acked++;
    load.acked_in_time += load.begin <= time && time < load.end;
}

static rd_kafka_t *client(rd_kafka_type_t type) {
    char error[512];
    rd_kafka_conf_t *settings = rd_kafka_conf_new();
    rd_kafka_conf_set(settings, "bootstrap.servers", load.bootstrap, nullptr, 0);
    if (type == RD_KAFKA_PRODUCER) {
        rd_kafka_conf_set_dr_msg_cb(settings, count_ack);
    } else {
        // librdkafka needs a group's name even for partitions that the program assigns.
        rd_kafka_conf_set(settings, "group.id", "compare", nullptr, 0);
        rd_kafka_conf_set(settings, "enable.auto.commit", "false", nullptr, 0);
    }
    rd_kafka_t *created = rd_kafka_new(type, settings, error, sizeof error);
    if (!created) errx(1, "cannot create a client: %s", error);
    return created;
}

static void assign_at_ends(void) {
    rd_kafka_topic_partition_list_t *all = rd_kafka_topic_partition_list_new(load.partitions);
    for (int n = 0; n < load.partitions; n++)
        rd_kafka_topic_partition_list_add(all, load.topic, n)->offset = RD_KAFKA_OFFSET_END;
    // The consumer would look the ends up later, when the first records are already there.
    check(rd_kafka_offsets_for_times(load.consumer, all, PATIENCE_MS), "find the ends of the partitions");
    for (int n = 0; n < load.partitions; n++) check(all->elems[n].err, "find the end of a partition");
    check(rd_kafka_assign(load.consumer, all), "assign the partitions");
    rd_kafka_topic_partition_list_destroy(all);
}

static void *consume(void *unused) {
    while (!load.is_over) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(load.consumer, 100);
        if (!message) continue;
        if (!message->err) {
            int64_t due;
            memcpy(&due, message->payload, sizeof due);
            int64_t bucket = (now() - due) / BUCKET_NANOSECONDS;
            if (due >= load.begin) load.latencies[bucket < BUCKETS ? bucket : BUCKETS - 1]++;
            load.received++;
        }
        rd_kafka_message_destroy(message);
    }
    return nullptr;
}

static void produce(void) {
    rd_kafka_t *producer = client(RD_KAFKA_PRODUCER);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, load.topic, nullptr);
    const struct rd_kafka_metadata *metadata;
    check(rd_kafka_metadata(producer, 0, topic, &metadata, PATIENCE_MS), "describe the topic");
    rd_kafka_metadata_destroy(metadata);
    char value[load.record_bytes];
    for (int n = 0; n < load.record_bytes; n++) value[n] = random();

    int64_t start = now();
    load.begin = start + load.warm_up_ms * MILLISECOND;
    load.end = load.begin + load.measured_ms * MILLISECOND;
    bool has_begun = false;
    for (int64_t time; (time = now()) < load.end;) {
        if (!has_begun && time >= load.begin) has_begun = true, puts("begin");
        int64_t due = load.rate ? start + load.sent * 1000 / load.rate * MILLISECOND : time;
        if (due > time) {
            rd_kafka_poll(producer, 0);
            sleep_for(due - time);
            continue;
        }
        memcpy(value, &due, sizeof due);
        int32_t key = load.keys ? random() % load.keys : 0;
        if (!rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_COPY, value, sizeof value,
                              load.keys ? &key : nullptr, load.keys ? sizeof key : 0, nullptr)) {
            if (++load.sent % 256 == 0) rd_kafka_poll(producer, 0);
        } else if (rd_kafka_last_error() == RD_KAFKA_RESP_ERR__QUEUE_FULL) {
            rd_kafka_poll(producer, 10);
        } else {
            check(rd_kafka_last_error(), "produce");
        }
    }
    puts("end");
    rd_kafka_flush(producer, PATIENCE_MS);
    rd_kafka_topic_destroy(topic);
    rd_kafka_destroy(producer);
}

static void run(void) {
    pthread_t reader;
    load.begin = load.end = INT64_MAX;
    load.consumer = client(RD_KAFKA_CONSUMER);
    assign_at_ends();
    if (pthread_create(&reader, nullptr, consume, nullptr)) errx(1, "cannot start the consumer's thread");
    produce();
    for (int64_t deadline = now() + (int64_t)PATIENCE_MS * MILLISECOND; load.received < load.acked && now() < deadline;)
        sleep_for(10 * MILLISECOND);
    load.is_over = true;
    pthread_join(reader, nullptr);
    rd_kafka_destroy(load.consumer);
    printf("%" PRId64 " %" PRId64 " %" PRId64 " %" PRId64, load.sent, load.acked, load.acked_in_time, load.received);
    for (int bucket = 0; bucket < BUCKETS; bucket++)
        if (load.latencies[bucket]) printf(" %d:%d", bucket, load.latencies[bucket]);
    puts("");
}

int main(void) {
    setlinebuf(stdout);
    puts(rd_kafka_version_str());
    while (scanf("%255s %255s %d %d %d %" SCNd64 " %" SCNd64 " %" SCNd64, load.bootstrap, load.topic, &load.partitions,
                 &load.record_bytes, &load.keys, &load.rate, &load.warm_up_ms, &load.measured_ms) == 8) {
        run();
        memset(&load, 0, sizeof load);
    }
}

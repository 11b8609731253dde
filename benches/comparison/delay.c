// Holds each packet of netfilter's queue 0 for a fixed time. It stands in for netem, which many kernels lack.
//
//     delay MICROSECONDS
//
// The packets stay in the kernel, and only their numbers come here. The program prints a line once it has the queue.

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nfnetlink_queue.h>
#include <linux/netlink.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>

enum { HELD_MAX = 1 << 16, RECEIVED_MAX = 64, MESSAGE_BYTES = 512 };
// A packet that is due this soon leaves with an earlier one, which saves a wake-up.
static const int64_t EARLY_NANOSECONDS = 50000;

static int queue;
// A ring, in the order of arrival. The kernel queues no more packets than fit.
static struct {
    uint32_t id;
    int64_t due;
} held[HELD_MAX];
static uint64_t arrived, released;

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000LL + time.tv_nsec;
}

struct message {
    struct nlmsghdr header;
    struct nfgenmsg family;
    char attributes[64];
};

static struct message message(int type, int flags) {
    return (struct message){.header = {NLMSG_SPACE(sizeof(struct nfgenmsg)), NFNL_SUBSYS_QUEUE << 8 | type,
                                       NLM_F_REQUEST | flags, 0, 0}};
}

static void add(struct message *to, int type, const void *value, size_t size) {
    struct nlattr *attribute = (void *)((char *)to + to->header.nlmsg_len);
    *attribute = (struct nlattr){NLA_HDRLEN + size, type};
    memcpy(attribute + 1, value, size);
    to->header.nlmsg_len += NLA_ALIGN(attribute->nla_len);
}

static void submit(const struct message *request) {
    if (send(queue, request, request->header.nlmsg_len, 0) < 0) err(1, "cannot write to netfilter");
}

static void bind_queue(void) {
    if ((queue = socket(AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER)) < 0) err(1, "cannot reach netfilter");
    setsockopt(queue, SOL_SOCKET, SO_RCVBUFFORCE, &(int){64 << 20}, sizeof(int));
    struct message request = message(NFQNL_MSG_CONFIG, NLM_F_ACK);
    struct nfqnl_msg_config_cmd command = {.command = NFQNL_CFG_CMD_BIND};
    struct nfqnl_msg_config_params parameters = {.copy_mode = NFQNL_COPY_META};
    // Without this flag the kernel would cut large packets into segments first.
    uint32_t whole_packets = htonl(NFQA_CFG_F_GSO), length = htonl(HELD_MAX);
    add(&request, NFQA_CFG_CMD, &command, sizeof command);
    add(&request, NFQA_CFG_PARAMS, &parameters, sizeof parameters);
    add(&request, NFQA_CFG_QUEUE_MAXLEN, &length, sizeof length);
    add(&request, NFQA_CFG_FLAGS, &whole_packets, sizeof whole_packets);
    add(&request, NFQA_CFG_MASK, &whole_packets, sizeof whole_packets);
    submit(&request);
    struct {
        struct nlmsghdr header;
        struct nlmsgerr result;
    } response;
    if (recv(queue, &response, sizeof response, 0) < 0 || (errno = -response.result.error))
        err(1, "cannot bind to netfilter's queue; the kernel needs CONFIG_NETFILTER_NETLINK_QUEUE");
}

static void hold_arrivals(int64_t delay) {
    static struct {
        struct nlmsghdr header;
        struct nfgenmsg family;
        // The kernel puts the packet's header first.
        struct nlattr attribute;
        struct nfqnl_msg_packet_hdr packet;
        char rest[MESSAGE_BYTES];
    } messages[RECEIVED_MAX];
    static struct iovec buffers[RECEIVED_MAX];
    static struct mmsghdr headers[RECEIVED_MAX];
    for (int n = 0; n < RECEIVED_MAX && !buffers[n].iov_base; n++) {
        buffers[n] = (struct iovec){&messages[n], sizeof messages[n]};
        headers[n].msg_hdr = (struct msghdr){.msg_iov = &buffers[n], .msg_iovlen = 1};
    }
    int count = recvmmsg(queue, headers, RECEIVED_MAX, MSG_DONTWAIT, nullptr);
    if (count < 0 && errno != EAGAIN) err(1, "cannot read from netfilter");
    int64_t due = now() + delay;
    for (int n = 0; n < count; n++) {
        if (messages[n].header.nlmsg_type != (NFNL_SUBSYS_QUEUE << 8 | NFQNL_MSG_PACKET)) continue;
        if (messages[n].attribute.nla_type != NFQA_PACKET_HDR) errx(1, "netfilter sent a packet without its header");
        held[arrived % HELD_MAX].id = messages[n].packet.packet_id;
        held[arrived++ % HELD_MAX].due = due;
    }
}

static void release_due(void) {
    uint64_t before = released;
    for (int64_t limit = now() + EARLY_NANOSECONDS; released < arrived && held[released % HELD_MAX].due <= limit;)
        released++;
    if (released == before) return;
    // One verdict covers all packets up to its number.
    struct message request = message(NFQNL_MSG_VERDICT_BATCH, 0);
    struct nfqnl_msg_verdict_hdr verdict = {htonl(NF_ACCEPT), held[(released - 1) % HELD_MAX].id};
    add(&request, NFQA_VERDICT_HDR, &verdict, sizeof verdict);
    submit(&request);
}

int main(int count, char **words) {
    if (count != 2) errx(2, "expected MICROSECONDS");
    int64_t delay = atof(words[1]) * 1000;
    prctl(PR_SET_TIMERSLACK, 1);
    bind_queue();
    puts("ready");
    fflush(stdout);
    for (;;) {
        // A sleep lasts longer than it should, so aim at the earliest time that is allowed.
        int64_t left = released < arrived ? held[released % HELD_MAX].due - EARLY_NANOSECONDS / 2 - now() : 1000000000;
        struct timespec timeout = {left > 0 ? left / 1000000000 : 0, left > 0 ? left % 1000000000 : 0};
        if (ppoll(&(struct pollfd){queue, POLLIN, 0}, 1, &timeout, nullptr) > 0) hold_arrivals(delay);
        release_due();
    }
}

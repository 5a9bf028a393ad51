/*
 * Publishes three messages to an exchange, and consumes them from a bound queue.
 *
 *   apt-get install librabbitmq-dev
 *   cc queues.c -o queues -lrabbitmq
 *   ./queues amqp://127.0.0.1:5672
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/time.h>

#if __has_include(<rabbitmq-c/amqp.h>) /* librabbitmq 0.12 and later */
#include <rabbitmq-c/amqp.h>
#include <rabbitmq-c/tcp_socket.h>
#else
#include <amqp.h>
#include <amqp_tcp_socket.h>
#endif

enum { CHANNEL = 1, HEARTBEAT_SECONDS = 10, TIMEOUT_SECONDS = 30, PREFETCH = 100, MESSAGES = 3 };

static void fail(const char *doing, const char *reason) {
    fprintf(stderr, "%s: %s\n", doing, reason);
    exit(1);
}

static void check_status(const char *doing, int status) {
    if (status != AMQP_STATUS_OK) {
        fail(doing, amqp_error_string2(status));
    }
}

static void check_reply(const char *doing, amqp_rpc_reply_t reply) {
    if (reply.reply_type == AMQP_RESPONSE_LIBRARY_EXCEPTION) {
        fail(doing, amqp_error_string2(reply.library_error));
    }
    if (reply.reply_type != AMQP_RESPONSE_NORMAL) {
        fail(doing, "the broker refused the request");
    }
}

static amqp_connection_state_t open_connection(char *url) {
    struct amqp_connection_info info;
    amqp_default_connection_info(&info);
    check_status("parse the URL", amqp_parse_url(url, &info));
    amqp_connection_state_t connection = amqp_new_connection();
    amqp_socket_t *socket = connection ? amqp_tcp_socket_new(connection) : NULL;
    if (!socket) {
        fail("connect", "out of memory");
    }
    check_status("connect", amqp_socket_open(socket, info.host, info.port));
    check_reply("log in", amqp_login(connection, info.vhost, 0, AMQP_DEFAULT_FRAME_SIZE, HEARTBEAT_SECONDS,
                                     AMQP_SASL_METHOD_PLAIN, info.user, info.password));
    amqp_channel_open(connection, CHANNEL);
    check_reply("open a channel", amqp_get_rpc_reply(connection));
    return connection;
}

static void declare(amqp_connection_state_t connection, amqp_bytes_t exchange, amqp_bytes_t queue) {
    const amqp_boolean_t durable = 1;
    amqp_exchange_declare(connection, CHANNEL, exchange, amqp_cstring_bytes("topic"), 0, durable, 0, 0, amqp_empty_table);
    check_reply("declare the exchange", amqp_get_rpc_reply(connection));
    amqp_queue_declare(connection, CHANNEL, queue, 0, durable, 0, 0, amqp_empty_table);
    check_reply("declare the queue", amqp_get_rpc_reply(connection));
    amqp_queue_bind(connection, CHANNEL, queue, exchange, amqp_cstring_bytes("order.*"), amqp_empty_table);
    check_reply("bind the queue", amqp_get_rpc_reply(connection));
}

/* Returns when a majority of the queue's replicas has the message on disk. The channel must be in confirm mode. */
static void publish(amqp_connection_state_t connection, amqp_bytes_t exchange, const char *body) {
    const amqp_boolean_t mandatory = 1; /* an unroutable message is returned instead of being dropped */
    check_status("publish", amqp_basic_publish(connection, CHANNEL, exchange, amqp_cstring_bytes("order.new"), mandatory,
                                               0, NULL, amqp_cstring_bytes(body)));
    amqp_frame_t frame;
    struct timeval timeout = {TIMEOUT_SECONDS, 0};
    check_status("wait for the confirm", amqp_simple_wait_frame_noblock(connection, &frame, &timeout));
    if (frame.frame_type != AMQP_FRAME_METHOD || frame.payload.method.id != AMQP_BASIC_ACK_METHOD) {
        fail("publish", "the broker did not accept the message");
    }
    printf("published %s\n", body);
}

static void consume(amqp_connection_state_t connection, amqp_bytes_t queue) {
    amqp_basic_qos(connection, CHANNEL, 0, PREFETCH, 0);
    check_reply("set the prefetch count", amqp_get_rpc_reply(connection));
    amqp_basic_consume(connection, CHANNEL, queue, amqp_empty_bytes, 0, 0, 0, amqp_empty_table);
    check_reply("consume", amqp_get_rpc_reply(connection));
    for (int i = 0; i < MESSAGES; i++) {
        amqp_envelope_t envelope;
        struct timeval timeout = {TIMEOUT_SECONDS, 0};
        amqp_maybe_release_buffers(connection);
        check_reply("wait for a message", amqp_consume_message(connection, &envelope, &timeout, 0));
        printf("took %.*s\n", (int)envelope.message.body.len, (const char *)envelope.message.body.bytes);
        /* Acknowledge only after the work is done. */
        check_status("acknowledge", amqp_basic_ack(connection, CHANNEL, envelope.delivery_tag, 0));
        amqp_destroy_envelope(&envelope);
    }
}

int main(int argc, char **argv) {
    char default_url[] = "amqp://127.0.0.1:5672";
    const char *orders[MESSAGES] = {"tea", "milk", "bread"};
    amqp_bytes_t exchange = amqp_cstring_bytes("orders"), queue = amqp_cstring_bytes("packing");

    amqp_connection_state_t connection = open_connection(argc > 1 ? argv[1] : default_url);
    declare(connection, exchange, queue);
    amqp_confirm_select(connection, CHANNEL);
    check_reply("enable confirms", amqp_get_rpc_reply(connection));
    for (int i = 0; i < MESSAGES; i++) {
        publish(connection, exchange, orders[i]);
    }
    consume(connection, queue);
    check_reply("close the connection", amqp_connection_close(connection, AMQP_REPLY_SUCCESS));
    amqp_destroy_connection(connection);
    return 0;
}

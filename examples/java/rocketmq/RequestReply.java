import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.RequestCallback;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Sends a request to a topic, and receives the reply of one of its consumers. */
public class RequestReply {
    public static void main(String[] args) throws Exception {
        DefaultMQProducer caller = Clients.producer("callers");
        DefaultMQProducer replies = Clients.producer("translators");
        DefaultMQPushConsumer translator = Clients.pushConsumer("translators");
        try {
            // A consumer needs up to 30 s to notice a new topic, so a message that it ignores creates the topic first.
            replies.send(new Message("translations", "setup", Clients.bytes("-")));
            translator.subscribe("translations", "request");
            translator.setAwaitTerminationMillisWhenShutdown(30_000); // lets the listener finish its send
            translator.registerMessageListener((MessageListenerConcurrently) (requests, context) -> {
                try {
                    for (MessageExt request : requests) {
                        replies.send(MessageUtil.createReplyMessage(request, Clients.bytes(Clients.text(request).toUpperCase())));
                    }
                    return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
                } catch (Exception e) {
                    e.printStackTrace();
                    return ConsumeConcurrentlyStatus.RECONSUME_LATER;
                }
            });
            translator.start();

            // This uses a callback, because the blocking request() of clients 5.3.2 and 5.3.3 fails on every broker.
            CompletableFuture<Message> reply = new CompletableFuture<>();
            caller.request(new Message("translations", "request", Clients.bytes("hello")), new RequestCallback() {
                @Override
                public void onSuccess(Message message) {
                    if (message != null) { // 5.x also calls this, without a message, when the request is stored
                        reply.complete(message);
                    }
                }

                @Override
                public void onException(Throwable cause) {
                    reply.completeExceptionally(cause);
                }
            }, 60_000);
            System.out.println("the reply is " + Clients.text(reply.get(2, TimeUnit.MINUTES)));
        } finally {
            translator.shutdown();
            replies.shutdown();
            caller.shutdown();
        }
    }
}

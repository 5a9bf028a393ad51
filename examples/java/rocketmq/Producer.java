import java.util.concurrent.CompletableFuture;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;

/** Sends a message synchronously, asynchronously and one-way. PushConsumer and PullConsumer read them. */
public class Producer {
    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Clients.producer("greeters");
        try {
            // A synchronous send returns when the broker has stored the message.
            SendResult result = producer.send(new Message("greetings", "english", "key-1", Clients.bytes("hello")));
            System.out.println("sent hello: " + result.getSendStatus());

            // A one-way send gets no response, so the producer does not learn of a failure.
            producer.sendOneway(new Message("greetings", "german", "key-2", Clients.bytes("hallo")));
            System.out.println("sent hallo");

            // An asynchronous send reports its result to a callback.
            CompletableFuture<SendResult> sent = new CompletableFuture<>();
            producer.send(new Message("greetings", "french", "key-3", Clients.bytes("bonjour")), new SendCallback() {
                @Override
                public void onSuccess(SendResult result) {
                    sent.complete(result);
                }

                @Override
                public void onException(Throwable cause) {
                    sent.completeExceptionally(cause);
                }
            });
            System.out.println("sent bonjour: " + sent.get().getSendStatus());
        } finally {
            producer.shutdown();
        }
    }
}

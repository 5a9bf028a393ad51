import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Delivers a message if and only if a transaction in the producer's database was committed. */
public class Transaction {
    /** The set stands for a database table. */
    private static class Ledger implements TransactionListener {
        private final Set<String> committed = ConcurrentHashMap.newKeySet();

        /** Runs after the broker has stored the half message, which consumers cannot see yet. */
        @Override
        public LocalTransactionState executeLocalTransaction(Message message, Object outcome) {
            if (outcome.equals("fails")) {
                return LocalTransactionState.ROLLBACK_MESSAGE;
            }
            committed.add(message.getKeys());
            return outcome.equals("succeeds") ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.UNKNOW;
        }

        /** Runs when the broker asks for the outcome of a transaction that was left undecided. */
        @Override
        public LocalTransactionState checkLocalTransaction(MessageExt message) {
            System.out.println("the broker asked about " + message.getKeys());
            boolean found = committed.contains(message.getKeys());
            return found ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.ROLLBACK_MESSAGE;
        }
    }

    public static void main(String[] args) throws Exception {
        TransactionMQProducer producer = new TransactionMQProducer("bank", Clients.signer());
        producer.setNamesrvAddr(Clients.NAME_SERVERS);
        producer.setSendMsgTimeout(30_000);
        producer.setTransactionListener(new Ledger());
        producer.start();
        DefaultMQPushConsumer consumer = Clients.pushConsumer("accounting");
        try {
            producer.sendMessageInTransaction(transfer("transfer-1"), "fails");
            producer.sendMessageInTransaction(transfer("transfer-2"), "succeeds");
            producer.sendMessageInTransaction(transfer("transfer-3"), "succeeds, but the response is lost");

            CountDownLatch remaining = new CountDownLatch(2);
            consumer.subscribe("transfers", "*");
            consumer.registerMessageListener(Clients.printer("booked", remaining));
            consumer.start();
            Clients.await(remaining);
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }

    private static Message transfer(String id) {
        return new Message("transfers", "transfer", id, Clients.bytes(id));
    }
}

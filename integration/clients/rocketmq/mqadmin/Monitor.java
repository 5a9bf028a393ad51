import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/**
 * Makes the library calls of rocketmq-exporter and of RocketMQ's dashboard, which have no releases on Maven Central. It
 * prints one line for each result. The result types differ between versions 4 and 5, so it does not name them.
 */
class Monitor {
    private final DefaultMQAdminExt admin = new DefaultMQAdminExt(30_000);
    private final DefaultMQPullConsumer reader = new DefaultMQPullConsumer("TOOLS_CONSUMER");
    private final Set<String> brokers = new TreeSet<>();

    static void run(String topic, String group) throws Exception {
        Monitor m = new Monitor();
        m.admin.setInstanceName("monitor");
        m.admin.start();
        m.reader.start();
        try {
            var cluster = m.admin.examineBrokerClusterInfo();
            cluster.getBrokerAddrTable().values().forEach(broker -> m.brokers.add(broker.selectBrokerAddr()));
            for (String name : m.admin.fetchAllTopicList().getTopicList()) {
                m.showTopic(name);
            }
            m.showStatistics(topic, group);
            m.showBrokers(topic, group);
            m.showMessages(topic);
        } finally {
            m.reader.shutdown();
            m.admin.shutdown();
        }
    }

    private void showTopic(String topic) throws Exception {
        var queues = admin.examineTopicStats(topic).getOffsetTable().values();
        System.out.println("topic " + topic + " " + queues.stream().mapToLong(q -> q.getMaxOffset()).sum());
        for (String group : admin.queryTopicConsumeByWho(topic).getGroupList()) {
            var progress = admin.examineConsumeStats(group, topic);
            System.out.println("lag " + topic + " " + group + " " + progress.computeTotalDiff());
            for (var queue : progress.getOffsetTable().entrySet()) { // for the age of the next message
                reader.pull(queue.getKey(), "*", queue.getValue().getConsumerOffset(), 1);
            }
            for (var member : admin.examineConsumerConnectionInfo(group).getConnectionSet()) {
                var info = admin.getConsumerRunningInfo(group, member.getClientId(), false);
                System.out.println("member " + group + " " + new TreeSet<>(info.getStatusTable().keySet()));
            }
        }
    }

    private void showStatistics(String topic, String group) throws Exception {
        for (String name : List.of("TOPIC_PUT_NUMS", "TOPIC_PUT_SIZE", "GROUP_GET_NUMS", "GROUP_GET_SIZE",
                "SNDBCK_PUT_NUMS", "BROKER_PUT_NUMS", "BROKER_GET_NUMS")) {
            String key = switch (name.split("_")[0]) {
                case "TOPIC" -> topic;
                case "BROKER" -> "DefaultCluster";
                default -> topic + "@" + group;
            };
            long sum = 0;
            for (String broker : brokers) {
                sum += admin.viewBrokerStatsData(broker, name, key).getStatsDay().getSum();
            }
            System.out.println(name + " " + sum);
        }
    }

    /** Reads the settings from each broker, and saves them unchanged, as the dashboard's forms do. */
    private void showBrokers(String topic, String group) throws Exception {
        Set<String> names = new TreeSet<>();
        for (String broker : brokers) {
            names.add(admin.getBrokerConfig(broker).getProperty("brokerName"));
            System.out.println("version " + admin.fetchBrokerRuntimeStats(broker).getTable().get("brokerVersionDesc"));
            System.out.println("producers " + admin.getAllProducerInfo(broker).getData().keySet());
            System.out.println("topics " + admin.getAllTopicConfig(broker, 30_000).getTopicConfigTable().keySet());
            var groups = admin.getAllSubscriptionGroup(broker, 30_000).getSubscriptionGroupTable();
            System.out.println("groups " + groups.keySet());
            admin.createAndUpdateTopicConfig(broker, admin.examineTopicConfig(broker, topic));
            admin.createAndUpdateSubscriptionGroupConfig(broker, admin.examineSubscriptionGroupConfig(broker, group));
        }
        System.out.println("brokers " + names);
        var client = reader.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory();
        System.out.println("system " + client.getMQClientAPIImpl().getSystemTopicList(30_000).getTopicList());
    }

    /** Lists the messages of a span of time, and opens each one. */
    private void showMessages(String topic) throws Exception {
        for (var queue : reader.fetchSubscribeMessageQueues(topic)) {
            long first = reader.searchOffset(queue, 0), end = reader.searchOffset(queue, System.currentTimeMillis());
            for (var listed : reader.pull(queue, "*", first, (int) (end - first)).getMsgFoundList()) {
                var message = admin.viewMessage(topic, listed.getMsgId());
                System.out.println("message " + message.getKeys() + " " + admin.messageTrackDetail(message));
            }
        }
    }
}

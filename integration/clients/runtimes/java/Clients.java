import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;

/** Runs the clients that its arguments describe. The protocol is documented in ../doc.go. */
public final class Clients {
    private Clients() {}

    public static void main(String[] args) throws Exception {
        List<Workload> workloads = new ArrayList<>();
        List<Thread> threads = new ArrayList<>();
        for (String arg : args) {
            String[] fields = arg.split(";");
            Workload workload = new Workload(fields[1], fields[2].equals("secure"), fields[3]);
            workloads.add(workload);
            threads.add(workload.start(() -> run(fields[0], workload)));
        }
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        while (input.readLine() != null) {
            workloads.forEach(Workload::stopProducer);
        }
        workloads.forEach(Workload::close);
        for (Thread thread : threads) {
            thread.join();
        }
        System.exit(0);
    }

    private static void run(String library, Workload workload) throws Exception {
        switch (library) {
            case "kafka-classic" -> KafkaClients.runGroup(workload, "classic");
            case "kafka-consumer" -> KafkaClients.runGroup(workload, "consumer");
            case "kafka-share" -> KafkaClients.runShareGroup(workload);
            case "rabbitmq" -> RabbitClient.run(workload);
            case "spring" -> SpringClient.run(workload);
            case "amqp10-rabbitmq" -> Amqp10Clients.runRabbit(workload);
            case "amqp10-jms" -> Amqp10Clients.runJms(workload);
            default -> throw new IllegalArgumentException("unknown library " + library);
        }
    }
}

import apache.rocketmq.v2.MQDomain;
import apache.rocketmq.v2.MQService;
import java.util.Base64;
import java.util.List;

/** Prints the descriptors of RocketMQ's gRPC service. */
public class Descriptors {
    public static void main(String[] args) {
        for (var file : List.of(MQDomain.getDescriptor(), MQService.getDescriptor())) {
            System.out.println(Base64.getEncoder().encodeToString(file.toProto().toByteArray()));
        }
    }
}

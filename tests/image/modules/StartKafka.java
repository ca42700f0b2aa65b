import java.util.function.Function;
import org.testcontainers.DockerClientFactory;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

public class StartKafka {
    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        var apache = DockerImageName.parse(arguments[1]).asCompatibleSubstituteFor("apache/kafka");
        var confluent = apache.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        switch (arguments[0]) {
            case "apache" -> run(new KafkaContainer(apache), each -> each.getBootstrapServers());
            case "confluent" -> run(new ConfluentKafkaContainer(confluent), each -> each.getBootstrapServers());
            default -> run(new org.testcontainers.containers.KafkaContainer(confluent), each -> each.getBootstrapServers());
        }
    }

    static <T extends GenericContainer<T>> void run(T kafka, Function<T, String> address) throws Exception {
        DockerClientFactory.instance().client();
        System.out.println("starting");
        try (kafka) {
            kafka.start();
            System.out.println("address " + address.apply(kafka));
            System.in.read();
        }
    }
}

import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Copies the topic input to output, and ends at the first error. Arguments: BOOTSTRAP TOKEN_URL. */
public class OAuthCopier {
    public static void main(String[] arguments) {
        String oauth = "org.apache.kafka.common.security.oauthbearer.";
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", arguments[1]);
        var config = new Properties();
        config.put("bootstrap.servers", arguments[0]);
        config.put("security.protocol", "SASL_PLAINTEXT");
        config.put("sasl.mechanism", "OAUTHBEARER");
        config.put("sasl.oauthbearer.token.endpoint.url", arguments[1]);
        config.put("sasl.login.callback.handler.class", oauth + "OAuthBearerLoginCallbackHandler");
        config.put("sasl.jaas.config", oauth + "OAuthBearerLoginModule required clientId=app clientSecret=secret;");
        // The default leaves too little time for a token that lives for seconds.
        config.put("sasl.login.refresh.window.factor", "0.5");
        config.put("group.id", "copier");
        config.put("auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        consumer.subscribe(List.of("input"));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                producer.send(new ProducerRecord<>("output", record.value()), (metadata, error) -> {
                    if (error != null) {
                        error.printStackTrace();
                        Runtime.getRuntime().halt(1);
                    }
                });
            }
        }
    }
}

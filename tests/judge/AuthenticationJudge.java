import java.io.*;
import java.nio.charset.StandardCharsets;
import java.security.cert.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;
import org.apache.kafka.common.serialization.*;

/** Prints Java's result for a certificate, a mapping rule, a JAAS option or a client; or "refused: " and the error. */
public final class AuthenticationJudge {
    public static void main(String[] words) {
        try {
            System.out.print(switch (words[0]) {
                case "subject" -> subject(words[1]);
                case "map" -> SslPrincipalMapper.fromRules(words[1]).getName(words[2]);
                case "password" -> JaasContext.loadClientContext(Map.of("sasl.jaas.config", new Password(words[1])))
                        .configurationEntries().get(0).getOptions().get("password");
                case "round-trip" -> roundTrip(words[1], words[2]);
                default -> throw new AssertionError(words[0]);
            });
        } catch (Exception error) {
            System.out.print("refused: " + error);
        }
    }

    private static String subject(String pem) throws Exception {
        InputStream bytes = new ByteArrayInputStream(pem.getBytes(StandardCharsets.US_ASCII));
        X509Certificate certificate = (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(bytes);
        return certificate.getSubjectX500Principal().getName();
    }

    private static String roundTrip(String topic, String settings) throws Exception {
        Properties properties = new Properties();
        properties.load(new StringReader(settings));
        String value = UUID.randomUUID().toString().repeat(10_000);
        long offset;
        try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
            offset = producer.send(new ProducerRecord<>(topic, value)).get().offset();
        }
        try (var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            TopicPartition partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, offset);
            return consumer.poll(Duration.ofSeconds(50)).iterator().next().value().equals(value) ? "ok" : "changed";
        }
    }
}

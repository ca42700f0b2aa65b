import java.lang.reflect.Method;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;

/**
 * Prints the APIs of a Kafka broker, one line for each kafka-clients jar: {@code JAR KEY:LOWEST:HIGHEST ...}.
 * This is the source of the table in kstore/testing/releases.py. Run it as
 * {@code java -cp slf4j-api.jar ReleaseApis.java JAR...}.
 */
public final class ReleaseApis {
    public static void main(String[] jars) throws Exception {
        for (String jar : jars) {
            ClassLoader loader = new URLClassLoader(new URL[] {Path.of(jar).toUri().toURL()});
            Class<?> keys = loader.loadClass("org.apache.kafka.common.protocol.ApiKeys");
            StringBuilder line = new StringBuilder(Path.of(jar).getFileName().toString());
            for (Object api : brokerApis(keys)) {
                Method stable = find(keys, "latestVersion", boolean.class);
                Object highest = stable == null ? find(keys, "latestVersion").invoke(api) : stable.invoke(api, false);
                Object lowest = find(keys, "oldestVersion").invoke(api);
                if ((short) highest >= (short) lowest)
                    line.append(" " + keys.getField("id").get(api) + ":" + lowest + ":" + highest);
            }
            System.out.println(line);
        }
    }

    /** Those of a broker with ZooKeeper, in the releases that have one. */
    private static Collection<?> brokerApis(Class<?> keys) throws Exception {
        for (String name : List.of("zkBrokerApis", "brokerApis", "enabledApis"))
            if (find(keys, name) != null)
                return (Collection<?>) find(keys, name).invoke(null);
        return Arrays.asList(keys.getEnumConstants());
    }

    private static Method find(Class<?> type, String name, Class<?>... parameters) {
        try {
            return type.getMethod(name, parameters);
        } catch (NoSuchMethodException missing) {
            return null;
        }
    }
}

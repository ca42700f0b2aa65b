import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import javax.management.JMException;
import javax.management.MBeanServer;
import javax.management.ObjectName;

/** A Java agent that serves Kafka's request counts as kstore does: -javaagent:JAR=PORT, then GET /metrics. */
public class RequestCounts {
    public static void premain(String port) throws IOException {
        InetSocketAddress address = new InetSocketAddress(InetAddress.getLoopbackAddress(), Integer.parseInt(port));
        HttpServer server = HttpServer.create(address, 0);
        server.createContext("/metrics", exchange -> {
            byte[] text = counts().getBytes();
            exchange.sendResponseHeaders(200, text.length);
            exchange.getResponseBody().write(text);
            exchange.close();
        });
        server.start();
    }

    private static String counts() throws IOException {
        MBeanServer beans = ManagementFactory.getPlatformMBeanServer();
        StringBuilder text = new StringBuilder();
        try {
            ObjectName pattern = new ObjectName("kafka.network:type=RequestMetrics,name=RequestsPerSec,*");
            for (ObjectName name : beans.queryNames(pattern, null)) {
                text.append("kafka_network_requestmetrics_requests_total{request=\"" + name.getKeyProperty("request")
                    + "\"} " + beans.getAttribute(name, "Count") + "\n");
            }
        } catch (JMException error) {
            throw new IOException(error);
        }
        return text.toString();
    }
}

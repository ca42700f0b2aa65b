import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.List;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.InitProducerIdResponseData;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.ProduceRequestData;
import org.apache.kafka.common.message.ProduceResponseData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.requests.ApiVersionsResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;
import org.apache.kafka.common.requests.ResponseHeader;

/**
 * Brokers that acknowledge all records at once and store none, for the ceiling of a producer. The Java client cannot
 * use librdkafka's mock brokers.
 *
 * <pre>NullBrokers BROKERS TOPIC PARTITIONS</pre>
 *
 * It prints the bootstrap address, and ends with its standard input.
 */
public class NullBrokers {
    static final List<ApiKeys> APIS =
        List.of(ApiKeys.API_VERSIONS, ApiKeys.METADATA, ApiKeys.INIT_PRODUCER_ID, ApiKeys.PRODUCE);
    static final MetadataResponseData metadata = new MetadataResponseData();

    public static void main(String[] arguments) throws IOException {
        int brokers = Integer.parseInt(arguments[0]), partitions = Integer.parseInt(arguments[2]);
        ServerSocket listener = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));
        // The client opens one connection for each broker id, also if their addresses are equal.
        for (int id = 0; id < brokers; id++)
            metadata.brokers().add(new MetadataResponseData.MetadataResponseBroker()
                .setNodeId(id).setHost("127.0.0.1").setPort(listener.getLocalPort()));
        var topic = new MetadataResponseData.MetadataResponseTopic().setName(arguments[1]);
        for (int index = 0; index < partitions; index++)
            topic.partitions().add(new MetadataResponseData.MetadataResponsePartition()
                .setPartitionIndex(index).setLeaderId(index % brokers));
        metadata.topics().add(topic);
        new Thread(() -> accept(listener)).start();
        System.out.println("127.0.0.1:" + listener.getLocalPort());
        System.in.readAllBytes();
        System.exit(0);
    }

    static void accept(ServerSocket listener) {
        try {
            while (true) {
                Socket connection = listener.accept();
                new Thread(() -> serve(connection)).start();
            }
        } catch (IOException error) {
            error.printStackTrace();
        }
    }

    static void serve(Socket connection) {
        byte[] frame = new byte[2 << 20]; // twice the producer's max.request.size
        try (connection) {
            connection.setTcpNoDelay(true);
            DataInputStream in = new DataInputStream(connection.getInputStream());
            DataOutputStream out = new DataOutputStream(connection.getOutputStream());
            while (true) {
                int size = in.readInt();
                in.readFully(frame, 0, size);
                ByteBuffer request = ByteBuffer.wrap(frame, 0, size);
                RequestHeader header = RequestHeader.parse(request);
                ResponseHeader responseHeader = header.toResponseHeader();
                ByteBuffer response = RequestUtils.serialize(
                    responseHeader.data(), responseHeader.headerVersion(), respond(header, request), header.apiVersion());
                out.write(ByteBuffer.allocate(4 + response.remaining()).putInt(response.remaining()).put(response).array());
            }
        } catch (IOException closed) {
            // The client has closed the connection.
        }
    }

    static ApiMessage respond(RequestHeader header, ByteBuffer body) {
        return switch (header.apiKey()) {
            case API_VERSIONS -> versions();
            case METADATA -> metadata;
            case INIT_PRODUCER_ID -> new InitProducerIdResponseData().setProducerId(1);
            case PRODUCE -> acknowledge(new ProduceRequestData(new ByteBufferAccessor(body), header.apiVersion()));
            default -> throw new IllegalArgumentException(header.toString());
        };
    }

    static ApiMessage versions() {
        var response = new ApiVersionsResponseData();
        APIS.forEach(api -> response.apiKeys().add(ApiVersionsResponse.toApiVersion(api)));
        return response;
    }

    static ApiMessage acknowledge(ProduceRequestData request) {
        var response = new ProduceResponseData();
        for (var topic : request.topicData()) {
            var acknowledged = new ProduceResponseData.TopicProduceResponse().setName(topic.name());
            for (var partition : topic.partitionData())
                acknowledged.partitionResponses()
                    .add(new ProduceResponseData.PartitionProduceResponse().setIndex(partition.index()));
            response.responses().add(acknowledged);
        }
        return response;
    }
}

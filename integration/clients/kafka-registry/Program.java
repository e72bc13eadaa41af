import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.*;
import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.Collectors;
import org.apache.kafka.clients.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.internals.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.internals.ClusterResourceListeners;
import org.apache.kafka.common.message.JoinGroupRequestData.*;
import org.apache.kafka.common.message.JoinGroupResponseData.JoinGroupResponseMember;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Timer;
import org.apache.kafka.common.utils.internals.LogContext;

/**
 * A stand-in for a schema registry, with the design and the property names of Confluent's. Its instances elect a
 * leader through a group of the type "sr". Only the leader writes to the compact topic, which every instance reads
 * from its start. A record's key is the schema, and its value is the id.
 *
 * <p>POST /schemas registers a JSON string and answers its id, GET /schemas lists all ids by schema, and GET /leader
 * tells whether this instance leads. Any error outside a request ends the program.
 */
public class Program {
    static final String NOOP = "noop";
    static final Map<String, Object> settings = new HashMap<>();
    static final Map<String, Integer> ids = new ConcurrentHashMap<>();
    static String topic, self;
    static Producer<String, String> producer;
    static volatile long readUpTo = -1;
    // The class's lock guards these two, so a leader finishes its write before it joins the group again.
    static boolean leads, caughtUp;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var properties = new Properties();
        properties.load(new FileReader(args[0]));
        for (var name : properties.stringPropertyNames()) {
            if (name.startsWith("kafkastore.")) {
                settings.put(name.substring("kafkastore.".length()), properties.get(name));
            }
        }
        topic = (String) settings.remove("topic");
        self = properties.getProperty("listeners");

        prepareTopic();
        producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        new Thread(Program::read).start();
        write(NOOP, null);
        var server = HttpServer.create(new InetSocketAddress(URI.create(self).getHost(), URI.create(self).getPort()), 0);
        server.createContext("/", Program::serve);
        server.start();
        Election.run(properties.getProperty("schema.registry.group.id"));
    }

    static void prepareTopic() throws Exception {
        try (var admin = Admin.create(settings)) {
            if (admin.listTopics().names().get().contains(topic)) {
                var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
                var policy = admin.describeConfigs(List.of(resource)).all().get().get(resource).get("cleanup.policy").value();
                int partitions = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().size();
                if (!policy.equals("compact") || partitions != 1) {
                    throw new IllegalStateException("the topic has the policy " + policy + " and " + partitions + " partitions");
                }
                return;
            }
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) 3).configs(Map.of("cleanup.policy", "compact")))).all().get();
        } catch (ExecutionException e) {
            if (!(e.getCause() instanceof TopicExistsException)) {
                throw e;
            }
        }
    }

    static void read() {
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.assign(List.of(new TopicPartition(topic, 0)));
        consumer.seekToBeginning(consumer.assignment());
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                if (!record.key().equals(NOOP)) {
                    ids.put(record.key(), Integer.valueOf(record.value()));
                }
                readUpTo = record.offset();
            }
        }
    }

    /** Returns once this instance has read the record, and so all earlier ones. */
    static void write(String key, String value) throws Exception {
        long offset = producer.send(new ProducerRecord<>(topic, 0, key, value)).get().offset();
        if (offset < 0) {
            throw new IllegalStateException("the record has no offset");
        }
        while (readUpTo < offset) {
            Thread.sleep(5);
        }
    }

    static synchronized int register(String schema) throws Exception {
        if (!leads) {
            throw new IllegalStateException("not the leader");
        }
        if (!caughtUp) {
            write(NOOP, null);
        }
        caughtUp = false; // a write that fails may still be stored
        if (!ids.containsKey(schema)) {
            write(schema, String.valueOf(ids.values().stream().reduce(0, Math::max) + 1));
        }
        caughtUp = true;
        return ids.get(schema);
    }

    static synchronized boolean leads() { return leads; }

    static synchronized void lead(boolean elected) {
        leads = elected;
        caughtUp = false;
    }

    static void serve(HttpExchange exchange) throws IOException {
        int status = 200;
        Object answer;
        try {
            answer = switch (exchange.getRequestMethod() + " " + exchange.getRequestURI()) {
                case "POST /schemas" -> register(new String(exchange.getRequestBody().readAllBytes(), UTF_8));
                case "GET /schemas" -> ids.entrySet().stream().map(e -> e.getKey() + ":" + e.getValue()).collect(Collectors.joining(",", "{", "}"));
                case "GET /leader" -> leads();
                default -> throw new IllegalArgumentException("no such call");
            };
        } catch (Exception e) {
            status = 500;
            answer = e;
        }
        exchange.sendResponseHeaders(status, 0);
        exchange.getResponseBody().write(answer.toString().getBytes(UTF_8));
        exchange.close();
    }

    /** Each member sends its URL, and the group leader tells all of them the lowest one. */
    static class Election extends AbstractCoordinator {
        static final LogContext log = new LogContext();
        static final Metrics metrics = new Metrics();

        static void run(String group) {
            var config = new AdminClientConfig(settings);
            var brokers = config.getList("bootstrap.servers");
            var metadata = new Metadata(100, 1000, 300_000, log, new ClusterResourceListeners());
            metadata.bootstrap(ClientUtils.parseAndValidateAddresses(brokers, ClientDnsLookup.USE_ALL_DNS_IPS));
            var connections = ClientUtils.createNetworkClient(config, brokers, metrics, "sr", log, new ApiVersions(), Time.SYSTEM, 100, metadata, null, null);
            var network = new ConsumerNetworkClient(log, connections, metadata, Time.SYSTEM, 100, 30_000, Integer.MAX_VALUE);
            var election = new Election(group, network);
            while (true) {
                election.ensureActiveGroup();
                election.pollHeartbeat(Time.SYSTEM.milliseconds());
                network.poll(Time.SYSTEM.timer(100));
            }
        }

        Election(String group, ConsumerNetworkClient network) {
            super(new GroupRebalanceConfig(10_000, 300_000, 3_000, group, Optional.empty(), null, 100, 1000), log, network, metrics, "sr", Time.SYSTEM);
        }

        @Override protected String protocolType() { return "sr"; }

        @Override protected JoinGroupRequestProtocolCollection metadata() {
            var protocols = new JoinGroupRequestProtocolCollection();
            protocols.add(new JoinGroupRequestProtocol().setName("v0").setMetadata(self.getBytes(UTF_8)));
            return protocols;
        }

        @Override protected boolean onJoinPrepare(Timer timer, int generation, String member) {
            lead(false);
            return true;
        }

        @Override protected Map<String, ByteBuffer> onLeaderElected(String leader, String protocol, List<JoinGroupResponseMember> members, boolean skip) {
            var lowest = members.stream().map(m -> new String(m.metadata(), UTF_8)).sorted().findFirst().orElseThrow();
            return members.stream().collect(Collectors.toMap(JoinGroupResponseMember::memberId, m -> UTF_8.encode(lowest)));
        }

        @Override protected void onJoinComplete(int generation, String member, String protocol, ByteBuffer assignment) {
            lead(UTF_8.decode(assignment).toString().equals(self));
        }
    }
}

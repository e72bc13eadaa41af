// Replays the calls of Strimzi's topic operator, in the order of its BatchingTopicController. It has none of its code.
//
// It first prints what the operator asks the brokers at its start. Then it answers each line of input with one line:
//
//   apply NAME:PARTITIONS:REPLICAS:KEY=VALUE,… …   reconciles a batch, and prints what it did to each topic
//   id NAME                                        prints the id that the creation returned, as a resource's status does
//   delete NAME

import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;

public class Program {
  /** A KafkaTopic resource, with the events of one reconciliation. */
  record Resource(String name, int partitions, short replicas, Map<String, String> configs, List<String> events) {
    static Resource parse(String text) {
      String[] fields = text.split(":", -1);
      var configs = new TreeMap<String, String>();
      for (String config : fields[3].split(",")) {
        if (!config.isEmpty()) configs.put(config.split("=")[0], config.split("=")[1]);
      }
      return new Resource(fields[0], Integer.parseInt(fields[1]), Short.parseShort(fields[2]), configs, new ArrayList<>());
    }

    ConfigResource configResource() {
      return new ConfigResource(ConfigResource.Type.TOPIC, name);
    }

    void await(KafkaFuture<?> call, String done) throws InterruptedException {
      try {
        call.get();
        events.add(done);
      } catch (ExecutionException e) {
        events.add("not ready: " + e.getCause());
      }
    }
  }

  static Admin admin;
  static final Map<String, Uuid> ids = new HashMap<>();

  public static void main(String[] args) throws Exception {
    String login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";"
        .formatted(System.getenv("LOGIN"), System.getenv("PASSWORD"));
    admin = Admin.create(Map.of("bootstrap.servers", System.getenv("BROKERS"), "security.protocol", "SASL_PLAINTEXT",
        "sasl.mechanism", "PLAIN", "sasl.jaas.config", login));
    System.out.println(brokerConfig("auto.create.topics.enable") + " " + brokerConfig("min.insync.replicas"));
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      String[] words = input.nextLine().split(" ");
      System.out.println(switch (words[0]) {
        case "apply" -> reconcile(Arrays.stream(words).skip(1).map(Resource::parse).toList());
        case "id" -> ids.get(words[1]);
        case "delete" -> delete(words[1]);
        default -> throw new IllegalArgumentException(words[0]);
      });
    }
  }

  /** The operator fails if the broker that it picks lacks the config, so this asks all of them. */
  static String brokerConfig(String name) throws Exception {
    var values = new TreeSet<String>();
    for (Node node : admin.describeCluster().nodes().get()) {
      var broker = new ConfigResource(ConfigResource.Type.BROKER, node.idString());
      values.add(admin.describeConfigs(Set.of(broker)).all().get().get(broker).get(name).value());
    }
    return name + "=" + String.join(",", values);
  }

  static String reconcile(List<Resource> batch) throws Exception {
    var topics = admin.describeTopics(batch.stream().map(Resource::name).toList()).topicNameValues();
    var configs = admin.describeConfigs(batch.stream().map(Resource::configResource).toList()).values();
    var missing = new ArrayList<Resource>();
    var existing = new ArrayList<Resource>();
    for (Resource r : batch) {
      // The error of the configs wins, so the topic is created only if that call also says that it is unknown.
      Throwable error = Optional.ofNullable(errorOf(configs.get(r.configResource()))).orElse(errorOf(topics.get(r.name)));
      if (error == null) existing.add(r);
      else if (error instanceof UnknownTopicOrPartitionException) missing.add(r);
      else r.events.add("not ready: " + error);
    }
    create(missing);

    var edits = new HashMap<ConfigResource, Collection<AlterConfigOp>>();
    var growths = new HashMap<String, NewPartitions>();
    for (Resource r : existing) {
      var differences = differences(r.configs, configs.get(r.configResource()).get());
      if (!differences.isEmpty()) edits.put(r.configResource(), differences);
      if (r.partitions > topics.get(r.name).get().partitions().size()) growths.put(r.name, NewPartitions.increaseTo(r.partitions));
    }
    if (!edits.isEmpty()) {
      var results = admin.incrementalAlterConfigs(edits).values();
      for (Resource r : existing) {
        if (edits.containsKey(r.configResource())) r.await(results.get(r.configResource()), "configured");
      }
    }
    if (!growths.isEmpty()) {
      var results = admin.createPartitions(growths).values();
      for (Resource r : existing) {
        if (growths.containsKey(r.name)) r.await(results.get(r.name), "grown");
      }
    }
    for (Resource r : existing) checkReplicas(r, topics.get(r.name).get());
    return String.join("; ", batch.stream().map(r -> r.name + " " + (r.events.isEmpty() ? "unchanged" : String.join(", ", r.events))).toList());
  }

  static Throwable errorOf(KafkaFuture<?> call) throws InterruptedException {
    try {
      call.get();
      return null;
    } catch (ExecutionException e) {
      return e.getCause();
    }
  }

  static void create(List<Resource> missing) throws Exception {
    if (missing.isEmpty()) return;
    var result = admin.createTopics(missing.stream().map(r -> new NewTopic(r.name, r.partitions, r.replicas).configs(r.configs)).toList());
    for (Resource r : missing) {
      r.await(result.topicId(r.name), "created");
      if (errorOf(result.topicId(r.name)) == null) ids.put(r.name, result.topicId(r.name).get());
    }
  }

  /** Values are compared as text. Every other config that is set on the topic itself is deleted. */
  static List<AlterConfigOp> differences(Map<String, String> wanted, Config current) {
    var edits = new ArrayList<AlterConfigOp>();
    wanted.forEach((name, value) -> {
      boolean same = current.get(name) != null && value.equals(current.get(name).value());
      if (!same) edits.add(new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET));
    });
    for (ConfigEntry entry : current.entries()) {
      if (entry.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG && !wanted.containsKey(entry.name())) {
        edits.add(new AlterConfigOp(new ConfigEntry(entry.name(), null), AlterConfigOp.OpType.DELETE));
      }
    }
    return edits;
  }

  /** Without Cruise Control, the operator only reports another factor, unless a reassignment explains it. */
  static void checkReplicas(Resource r, TopicDescription topic) throws Exception {
    var different = new HashSet<TopicPartition>();
    for (TopicPartitionInfo partition : topic.partitions()) {
      if (r.replicas != -1 && partition.replicas().size() != r.replicas) different.add(new TopicPartition(r.name, partition.partition()));
    }
    if (!different.isEmpty() && admin.listPartitionReassignments(different).reassignments().get().isEmpty()) {
      r.events.add("not ready: another replication factor");
    }
  }

  static String delete(String name) throws InterruptedException {
    Throwable error = errorOf(admin.deleteTopics(TopicCollection.ofTopicNames(List.of(name))).all());
    return error == null || error instanceof UnknownTopicOrPartitionException ? "deleted" : error.toString();
  }
}

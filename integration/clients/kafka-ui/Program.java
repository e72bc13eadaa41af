// Replays the calls behind the pages and buttons of kafbat's kafka-ui. It has none of its code.
//
// It first prints what the UI learns about the cluster. Then it answers each line of input with one line, which is
// the page's content, "done", or the error that the UI would show. The cases of handle list the commands.

import static java.util.stream.Collectors.toMap;

import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.SecurityDisabledException;
import org.apache.kafka.common.errors.UnsupportedVersionException;

public class Program {
  static Admin admin;

  public static void main(String[] args) throws Exception {
    String login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";"
        .formatted(System.getenv("LOGIN"), System.getenv("PASSWORD"));
    admin = Admin.create(Map.of("bootstrap.servers", System.getenv("BROKERS"), "security.protocol", "SASL_PLAINTEXT",
        "sasl.mechanism", "PLAIN", "sasl.jaas.config", login));
    System.out.println(connect());
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      try {
        System.out.println(handle(input.nextLine().split(" ")));
      } catch (ExecutionException e) {
        System.out.println(e.getCause());
      }
    }
  }

  static String handle(String[] words) throws Exception {
    String name = words[1];
    switch (words[0]) {
      case "topic" -> { return scrape().get("topic " + name); }
      case "group" -> { return scrape().get("group " + name); }
      case "settings" -> { return settings(name, true).toString(); }
      case "edit" -> edit(name, words[2]);
      case "clone" -> copy(name, words[2]);
      case "grow" -> admin.createPartitions(Map.of(name, NewPartitions.increaseTo(Integer.parseInt(words[2])))).all().get();
      case "clear" -> clear(name);
      case "delete-topic" -> admin.deleteTopics(List.of(name)).all().get();
      case "reset" -> reset(name, words[2]);
      case "delete-offsets" -> deleteOffsets(name, words[2]);
      case "delete-group" -> admin.deleteConsumerGroups(List.of(name)).all().get();
      default -> throw new IllegalArgumentException(words[0]);
    }
    return "done";
  }

  static String connect() throws Exception {
    var cluster = admin.describeCluster();
    var controller = new ConfigResource(ConfigResource.Type.BROKER, cluster.controller().get().idString());
    var deletes = admin.describeConfigs(List.of(controller)).all().get().get(controller).get("delete.topic.enable").value();
    boolean acls = answers(admin.describeAcls(AclBindingFilter.ANY).values(), SecurityDisabledException.class);
    answers(admin.describeMetadataQuorum().quorumInfo(), UnsupportedVersionException.class); // else the cluster is shown as offline
    return "brokers=%d delete.topic.enable=%s acls=%b".formatted(cluster.nodes().get().size(), deletes, acls);
  }

  static boolean answers(KafkaFuture<?> call, Class<?> tolerated) throws Exception {
    try {
      call.get();
      return true;
    } catch (ExecutionException e) {
      if (tolerated.isInstance(e.getCause())) return false;
      throw e;
    }
  }

  /** Collects the state that the UI refreshes periodically, and returns a row for each topic and group. */
  static Map<String, String> scrape() throws Exception {
    var brokers = admin.describeCluster().nodes().get().stream().map(Node::id).toList();
    var directories = admin.describeLogDirs(brokers).allDescriptions().get();
    var groups = admin.listConsumerGroups().all().get().stream().map(ConsumerGroupListing::groupId).toList();
    var topics = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
    var partitions = partitions(topics);
    configs(topics, false);
    var ends = offsets(partitions, OffsetSpec.latest());
    var starts = offsets(partitions, OffsetSpec.earliest());

    var rows = new HashMap<String, String>();
    for (String topic : topics) {
      var own = partitions.stream().filter(p -> p.topic().equals(topic)).toList();
      long messages = own.stream().mapToLong(p -> ends.get(p) - starts.get(p)).sum();
      var replicas = directories.values().stream().flatMap(d -> d.values().stream()).flatMap(d -> d.replicaInfos().entrySet().stream())
          .filter(r -> own.contains(r.getKey())).mapToLong(r -> r.getValue().size()).summaryStatistics();
      rows.put("topic " + topic, "partitions=%d messages=%d replicas=%d bytes=%d".formatted(own.size(), messages, replicas.getCount(), replicas.getSum()));
    }
    if (groups.isEmpty()) return rows;
    var descriptions = admin.describeConsumerGroups(groups).all().get();
    var commits = admin.listConsumerGroupOffsets(groups.stream().collect(toMap(g -> g, g -> new ListConsumerGroupOffsetsSpec()))).all().get();
    for (String group : groups) {
      long lag = commits.get(group).entrySet().stream().filter(c -> c.getValue() != null).mapToLong(c -> ends.get(c.getKey()) - c.getValue().offset()).sum();
      rows.put("group " + group, "state=%s lag=%d".formatted(descriptions.get(group).state(), lag));
    }
    return rows;
  }

  static List<TopicPartition> partitions(Collection<String> topics) throws Exception {
    return admin.describeTopics(topics).allTopicNames().get().values().stream()
        .flatMap(t -> t.partitions().stream().map(p -> new TopicPartition(t.name(), p.partition()))).toList();
  }

  static Map<TopicPartition, Long> offsets(List<TopicPartition> partitions, OffsetSpec which) throws Exception {
    return admin.listOffsets(partitions.stream().collect(toMap(p -> p, p -> which))).all().get().entrySet().stream()
        .collect(toMap(Map.Entry::getKey, e -> e.getValue().offset()));
  }

  static ConfigResource resource(String topic) {
    return new ConfigResource(ConfigResource.Type.TOPIC, topic);
  }

  static Map<ConfigResource, Config> configs(Collection<String> topics, boolean documented) throws Exception {
    var options = new DescribeConfigsOptions().includeSynonyms(true).includeDocumentation(documented);
    return admin.describeConfigs(topics.stream().map(Program::resource).toList(), options).all().get();
  }

  /** Returns all configs of a topic, including the defaults. The collector throws at a null value, as in the UI. */
  static Map<String, String> settings(String topic, boolean documented) throws Exception {
    return configs(List.of(topic), documented).get(resource(topic)).entries().stream().collect(toMap(ConfigEntry::name, ConfigEntry::value));
  }

  /** Replaces all configs. The UI uses this old call if the broker's configs do not tell its version. */
  @SuppressWarnings("deprecation")
  static void edit(String topic, String configs) throws Exception {
    var entries = Arrays.stream(configs.split(",")).map(c -> new ConfigEntry(c.split("=")[0], c.split("=")[1])).toList();
    admin.alterConfigs(Map.of(resource(topic), new Config(entries))).all().get();
  }

  static void copy(String topic, String to) throws Exception {
    var partitions = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
    var copy = new NewTopic(to, partitions.size(), (short) partitions.get(0).replicas().size()).configs(settings(topic, false));
    admin.createTopics(List.of(copy)).all().get();
  }

  static void clear(String topic) throws Exception {
    var ends = offsets(partitions(List.of(topic)), OffsetSpec.latest());
    admin.deleteRecords(ends.entrySet().stream().collect(toMap(Map.Entry::getKey, e -> RecordsToDelete.beforeOffset(e.getValue())))).all().get();
  }

  static void reset(String group, String topic) throws Exception {
    var starts = offsets(partitions(List.of(topic)), OffsetSpec.earliest());
    admin.alterConsumerGroupOffsets(group, starts.entrySet().stream().collect(toMap(Map.Entry::getKey, e -> new OffsetAndMetadata(e.getValue())))).all().get();
  }

  static void deleteOffsets(String group, String topic) throws Exception {
    var committed = new HashSet<>(admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().keySet());
    committed.removeIf(partition -> !partition.topic().equals(topic));
    admin.deleteConsumerGroupOffsets(group, committed).all().get();
  }
}

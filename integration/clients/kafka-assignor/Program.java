// A counting application with assignors of its own. ../kafka_assignor_test.go describes it.

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.Cluster;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Program {
  static final String TOPIC = System.getenv("TOPICS");
  static final Properties settings = new Properties();

  /** Gives each member a share of the partitions by its weight, which only the member's own bytes tell. */
  public static class Weighted implements ConsumerPartitionAssignor {
    @Override
    public String name() {
      return "weighted";
    }

    @Override
    public ByteBuffer subscriptionUserData(Set<String> topics) {
      return ByteBuffer.wrap(new byte[] {Byte.parseByte(settings.getProperty("weight"))});
    }

    @Override
    public GroupAssignment assign(Cluster cluster, GroupSubscription group) {
      var turns = new ArrayList<String>();
      var assignments = new HashMap<String, Assignment>();
      new TreeMap<>(group.groupSubscription()).forEach((member, subscription) -> {
        turns.addAll(Collections.nCopies(subscription.userData().get(), member));
        assignments.put(member, new Assignment(new ArrayList<>()));
      });
      for (int partition = 0; partition < cluster.partitionCountForTopic(TOPIC); partition++) {
        assignments.get(turns.get(partition % turns.size())).partitions().add(new TopicPartition(TOPIC, partition));
      }
      return new GroupAssignment(assignments);
    }
  }

  /** Leaves out each partition that moves, so that its owner gives it up first and a second rebalance assigns it. */
  public static class CooperativeWeighted extends Weighted {
    @Override
    public String name() {
      return "cooperative-weighted";
    }

    @Override
    public List<RebalanceProtocol> supportedProtocols() {
      return List.of(RebalanceProtocol.COOPERATIVE);
    }

    @Override
    public GroupAssignment assign(Cluster cluster, GroupSubscription group) {
      Map<TopicPartition, String> owners = new HashMap<>();
      group.groupSubscription().forEach((member, subscription) -> subscription.ownedPartitions().forEach(p -> owners.put(p, member)));
      var wanted = super.assign(cluster, group);
      wanted.groupAssignment().forEach((member, share) -> share.partitions().removeIf(p -> !owners.getOrDefault(p, member).equals(member)));
      return wanted;
    }
  }

  public static void main(String[] args) {
    settings.put("bootstrap.servers", System.getenv("BROKERS"));
    settings.put("security.protocol", "SASL_PLAINTEXT");
    settings.put("sasl.mechanism", "PLAIN");
    settings.put(
        "sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";"
            .formatted(System.getenv("LOGIN"), System.getenv("PASSWORD")));
    settings.put("group.id", System.getenv("GROUP"));
    for (var setting : System.getenv("SETTINGS").split(" ")) {
      var parts = setting.split("=", 2);
      settings.put(parts[0], parts[1]);
    }
    var closed = new CountDownLatch(1);
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(consumer, closed)));
      consume(consumer);
    } catch (WakeupException stopping) {
      // SIGTERM has arrived.
    } finally {
      closed.countDown();
    }
  }

  static void consume(KafkaConsumer<String, String> consumer) {
    consumer.subscribe(List.of(TOPIC));
    for (int owned = 0; ; ) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        System.out.println("record " + record.topic() + " " + record.partition() + " " + record.offset() + " " + record.value());
      }
      if (owned != consumer.assignment().size()) {
        owned = consumer.assignment().size();
        System.out.println("owns " + owned + " partitions");
      }
    }
  }

  static void stop(KafkaConsumer<?, ?> consumer, CountDownLatch closed) {
    consumer.wakeup();
    try {
      closed.await();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }
}

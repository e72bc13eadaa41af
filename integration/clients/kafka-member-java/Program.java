import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.FencedInstanceIdException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** A group member that follows commands. kafka_rules_member_test.go describes its input and output. */
public class Program implements ConsumerRebalanceListener {
  /** An assignor that no broker can know. */
  public static class OwnAssignor extends RangeAssignor {
    @Override
    public String name() {
      return "own";
    }
  }

  static KafkaConsumer<byte[], byte[]> consumer;

  public static void main(String[] args) throws Exception {
    Properties settings = new Properties();
    for (String setting : System.getenv("SETTINGS").split(" ")) {
      String[] parts = setting.split("=", 2);
      settings.put(parts[0], parts[1]);
    }
    consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    BlockingQueue<String> commands = new LinkedBlockingQueue<>();
    new Thread(() -> {
      new BufferedReader(new InputStreamReader(System.in)).lines().forEach(commands::add);
      System.exit(0);
    }).start();
    say("started " + ProcessHandle.current().pid());

    boolean polls = false;
    while (true) {
      String command = polls ? commands.poll() : commands.take();
      try {
        if (command == null) {
          for (var record : consumer.poll(Duration.ofMillis(100))) {
            say("record " + record.topic() + "/" + record.partition() + " " + record.offset());
          }
          continue;
        }
        List<String> words = List.of(command.split(" "));
        polls = !words.get(0).equals("stall") && !words.get(0).equals("close");
        switch (words.get(0)) {
          case "subscribe" -> consumer.subscribe(words.subList(1, words.size()), new Program());
          case "rejoin" -> consumer.enforceRebalance();
          case "commit" -> consumer.commitSync(Map.of(
              new TopicPartition(words.get(1), Integer.parseInt(words.get(2))), new OffsetAndMetadata(Long.parseLong(words.get(3)))));
          case "close" -> consumer.close();
          default -> {}
        }
      } catch (KafkaException e) {
        say("error " + e.toString().replace('\n', ' '));
        polls = polls && !(e instanceof FencedInstanceIdException);
        Thread.sleep(200);
      }
      if (command != null) {
        say("done");
      }
    }
  }

  @Override
  public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
    say("assigned " + names(partitions));
  }

  @Override
  public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
    // A cooperative consumer reads on after its last automatic commit, so it would repeat those records on Kafka too.
    if (System.getenv("SETTINGS").contains("Cooperative")) {
      try {
        consumer.commitSync(Duration.ofSeconds(5));
      } catch (KafkaException e) {
        say("error " + e);
      }
    }
    say("revoked " + names(partitions));
  }

  @Override
  public void onPartitionsLost(Collection<TopicPartition> partitions) {
    say("lost " + names(partitions));
  }

  static String names(Collection<TopicPartition> partitions) {
    return partitions.stream().map(p -> p.topic() + "/" + p.partition()).collect(Collectors.joining(" "));
  }

  static void say(String text) {
    System.out.println(ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now()) + " " + text);
  }
}

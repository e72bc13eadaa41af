// A counting application that takes its time over a batch. ../kafka_protocol_void_test.go describes it.

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Program {
  public static void main(String[] args) throws InterruptedException {
    var settings = new Properties();
    settings.put("bootstrap.servers", System.getenv("BROKERS"));
    settings.put("group.id", System.getenv("GROUP"));
    settings.put("security.protocol", "SASL_PLAINTEXT");
    settings.put("sasl.mechanism", "PLAIN");
    settings.put(
        "sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";"
            .formatted(System.getenv("LOGIN"), System.getenv("PASSWORD")));
    for (var setting : System.getenv("SETTINGS").split(",")) {
      var words = setting.split("=", 2);
      settings.put(words[0], words[1]);
    }
    var busyFile = Path.of((String) settings.remove("busy.file"));
    var listens = "true".equals(settings.remove("listener"));
    var commitsItself = "false".equals(settings.get("enable.auto.commit"));

    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      var topics = List.of(System.getenv("TOPICS").split(","));
      if (listens) {
        consumer.subscribe(topics, new Listener(consumer));
      } else {
        consumer.subscribe(topics);
      }
      while (true) {
        var records = consumer.poll(Duration.ofSeconds(1));
        var isBusy = !records.isEmpty() && Files.exists(busyFile); // before the test hears of the records
        for (var record : records) {
          System.out.println("record " + record.topic() + " " + record.partition() + " " + record.offset() + " " + record.value());
        }
        while (isBusy && Files.exists(busyFile)) {
          Thread.sleep(50);
        }
        if (commitsItself && !records.isEmpty()) {
          commit(consumer);
        }
      }
    }
  }

  static void commit(KafkaConsumer<?, ?> consumer) {
    try {
      consumer.commitSync();
      System.err.println("committed");
    } catch (KafkaException refusal) {
      System.err.println("not committed: " + refusal);
    }
  }

  // A Listener commits what it gives up, as the library's documentation advises.
  record Listener(KafkaConsumer<?, ?> consumer) implements ConsumerRebalanceListener {
    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
      System.err.println("assigned " + partitions);
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
      System.err.println("revoked " + partitions);
      commit(consumer);
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
      System.err.println("lost " + partitions);
    }
  }
}

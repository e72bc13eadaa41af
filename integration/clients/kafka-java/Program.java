// A counting application on kafka-clients. ../kafka_applications_test.go describes it.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Program {
  public static void main(String[] args) {
    var settings = new Properties();
    settings.put("bootstrap.servers", System.getenv("BROKERS"));
    settings.put("security.protocol", "SASL_PLAINTEXT");
    settings.put("sasl.mechanism", "PLAIN");
    settings.put(
        "sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";"
            .formatted(System.getenv("LOGIN"), System.getenv("PASSWORD")));
    for (var setting : System.getenv("SETTINGS").split(",")) {
      var words = setting.split("=");
      if (words.length == 2) {
        settings.put(words[0], words[1]);
      }
    }
    switch (System.getenv("ROLE")) {
      case "produce" -> produce(settings);
      case "commit" -> commit(settings);
      default -> consume(settings);
    }
  }

  static void produce(Properties settings) {
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
        var words = line.split(" ");
        var value = words[1];
        producer.send(new ProducerRecord<>(words[0], value, value), (stored, error) -> {
          if (error == null) {
            print(stored.topic(), stored.partition(), stored.offset(), value);
          } else {
            System.out.println("failed " + value + " " + error);
          }
        });
      });
    }
  }

  static void consume(Properties settings) {
    settings.put("group.id", System.getenv("GROUP"));
    var closed = new CountDownLatch(1);
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      Runtime.getRuntime().addShutdownHook(new Thread(() -> stop(consumer, closed)));
      consumer.subscribe(List.of(System.getenv("TOPICS").split(",")));
      while (true) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          print(record.topic(), record.partition(), record.offset(), record.value());
        }
      }
    } catch (WakeupException stopping) {
      // SIGTERM has arrived.
    } finally {
      closed.countDown();
    }
  }

  static void commit(Properties settings) {
    settings.put("group.id", System.getenv("GROUP"));
    settings.put("client.id", System.getenv("GROUP"));
    settings.put("enable.auto.commit", "false");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(System.getenv("TOPICS").split(",")));
      new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
        try {
          System.out.println("done " + obey(consumer, line.split(" ")));
        } catch (KafkaException error) {
          System.out.println("failed " + error);
        }
      });
    }
  }

  static String obey(KafkaConsumer<?, ?> consumer, String[] words) {
    while (consumer.assignment().isEmpty()) {
      consumer.poll(Duration.ofMillis(100));
    }
    var partitions = consumer.assignment();
    consumer.pause(partitions); // the offsets are made up, so there is nothing to read
    consumer.poll(Duration.ZERO);
    if (words[0].equals("fetch")) {
      return consumer.committed(partitions).values().stream()
          .map(stored -> stored == null ? "-1:" : stored.offset() + ":" + stored.metadata())
          .collect(Collectors.joining(" "));
    }
    var position = new OffsetAndMetadata(Long.parseLong(words[1]), words[2]);
    consumer.commitSync(partitions.stream().collect(Collectors.toMap(partition -> partition, partition -> position)));
    return "";
  }

  static void print(String topic, int partition, long offset, String value) {
    System.out.println("record " + topic + " " + partition + " " + offset + " " + value);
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

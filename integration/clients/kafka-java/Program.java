// A counting application on kafka-clients. ../kafka_applications_test.go describes it.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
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
    if ("produce".equals(System.getenv("ROLE"))) {
      produce(settings);
    } else {
      consume(settings);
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

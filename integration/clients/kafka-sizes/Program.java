// Sends the lines of a file once for each codec, or reads them back. ../kafka_sizes_test.go describes it.

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.record.internal.CompressionRatioEstimator;
import org.apache.kafka.common.record.internal.CompressionType;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Program {
  public static void main(String[] args) throws Exception {
    var lines = Files.readAllLines(Path.of(System.getenv("RECORDS")));
    for (var codec : System.getenv("CODECS").split(",")) {
      var topic = System.getenv("PREFIX") + codec;
      if (System.getenv("READ") != null) {
        read(topic, lines);
        continue;
      }
      // A producer needs hundreds of batches to learn how well its records compress, and only then fills them.
      var ratio = Map.of("none", 1f, "gzip", 0.15f, "zstd", 0.15f).getOrDefault(codec, 0.27f);
      CompressionRatioEstimator.setEstimation(topic, CompressionType.forName(codec), ratio);
      Map<String, Object> settings = Map.of(
          "bootstrap.servers", System.getenv("BROKERS"), "compression.type", codec, "batch.size", args[0], "linger.ms", 10_000);
      try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
        var sent = new ArrayList<Future<?>>();
        for (var line : lines) {
          var fields = line.split("\t");
          sent.add(producer.send(new ProducerRecord<>(topic, 0, Long.valueOf(fields[0]), fields[1], fields[2])));
        }
        producer.flush();
        for (var result : sent) {
          result.get();
        }
      }
    }
  }

  static void read(String topic, List<String> lines) {
    Map<String, Object> settings = Map.of("bootstrap.servers", System.getenv("BROKERS"), "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      var partition = new TopicPartition(topic, 0);
      consumer.assign(List.of(partition));
      for (var next = consumer.position(partition); next < lines.size(); ) {
        for (var r : consumer.poll(Duration.ofSeconds(1))) {
          if (r.offset() != next++ || !lines.get((int) r.offset()).equals(r.timestamp() + "\t" + r.key() + "\t" + r.value())) {
            throw new AssertionError("V1: " + r);
          }
        }
      }
    }
  }
}

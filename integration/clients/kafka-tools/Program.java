// Tries a feature that the Kafka port lacks. The arguments are the feature, the brokers and a topic.

import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;

public class Program {
  public static void main(String[] args) throws Exception {
    switch (args[0]) {
      case "transaction" -> transaction(args[1], args[2]);
      case "streams" -> streams(args[1], args[2], args[3]);
      default -> throw new IllegalArgumentException(args[0]);
    }
  }

  static void transaction(String brokers, String topic) {
    Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "transactional.id", "payments");
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      producer.initTransactions();
      producer.beginTransaction();
      producer.send(new ProducerRecord<>(topic, "paid"));
      producer.commitTransaction();
    }
  }

  /** Counts the records of each key, until a stream thread fails. */
  static void streams(String brokers, String topic, String stateDir) throws Exception {
    var settings = new Properties();
    settings.putAll(Map.of("bootstrap.servers", brokers, "application.id", "totals", "state.dir", stateDir));
    var builder = new StreamsBuilder();
    builder.stream(topic, Consumed.with(Serdes.String(), Serdes.String())).groupByKey().count();
    var failure = new CompletableFuture<Void>();
    try (var streams = new KafkaStreams(builder.build(), settings)) {
      streams.setUncaughtExceptionHandler(
          error -> {
            failure.completeExceptionally(error);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT; // the default
          });
      streams.start();
      failure.get();
    }
  }
}

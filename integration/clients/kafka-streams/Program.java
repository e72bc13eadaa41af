// A Kafka Streams application that tallies numbers by their remainder. ../kafka_streams_test.go describes it.

import java.time.Duration;
import java.util.BitSet;
import java.util.HexFormat;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;

public class Program {
  static final int KEYS = 12;
  static final Duration WINDOW = Duration.ofSeconds(10);
  static final String PADDING = " ".repeat(8000); // fills the repartition topic's segments quickly

  /** A count alone would let a repeated record hide a lost one, so a tally also has the numbers that it has seen. */
  record Tally(long count, BitSet seen) {
    static final String EMPTY = "0 ";

    static Tally parse(String text) {
      var words = text.split(" ", 2);
      return new Tally(Long.parseLong(words[0]), BitSet.valueOf(HexFormat.of().parseHex(words[1])));
    }

    static String add(String key, String order, String text) {
      var tally = parse(text);
      tally.seen.set(number(order) / KEYS);
      return tally.count + 1 + " " + HexFormat.of().formatHex(tally.seen.toByteArray());
    }
  }

  static int number(String order) {
    return Integer.parseInt(order.strip());
  }

  static Topology topology() {
    var builder = new StreamsBuilder();
    var orders = builder
        .<String, String>stream("orders")
        .mapValues(order -> order + PADDING)
        .groupBy((key, order) -> "" + number(order) % KEYS, Grouped.as("keys"));
    orders
        .aggregate(() -> Tally.EMPTY, Tally::add, Materialized.as("table"))
        .toStream()
        .to("totals");
    orders
        .windowedBy(TimeWindows.ofSizeAndGrace(WINDOW, Duration.ofHours(1)))
        .aggregate(() -> Tally.EMPTY, Tally::add, Materialized.as("windows"))
        .toStream()
        .map((window, tally) -> KeyValue.pair(window.key() + "@" + window.window().start(), tally))
        .to("totals");
    return builder.build();
  }

  /** Keeps a bit for each wave that had a key; see ../kafka_streams_table_test.go. */
  static Topology waves() {
    var builder = new StreamsBuilder();
    builder
        .<String, String>stream("orders")
        .groupByKey()
        .reduce((bits, bit) -> "" + (number(bits) | number(bit)), Materialized.as("table"))
        .toStream()
        .to("totals");
    return builder.build();
  }

  static Properties settings() {
    var settings = new Properties();
    settings.put("bootstrap.servers", System.getenv("BROKERS"));
    settings.put("security.protocol", "SASL_PLAINTEXT");
    settings.put("sasl.mechanism", "PLAIN");
    settings.put(
        "sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";"
            .formatted(System.getenv("LOGIN"), System.getenv("PASSWORD")));
    settings.put("application.id", System.getenv("GROUP"));
    settings.put("default.key.serde", Serdes.StringSerde.class);
    settings.put("default.value.serde", Serdes.StringSerde.class);
    for (var setting : System.getenv("SETTINGS").split(" ")) {
      var parts = setting.split("=", 2);
      settings.put(parts[0], parts[1]);
    }
    return settings;
  }

  public static void main(String[] args) throws InterruptedException {
    var streams = new KafkaStreams("waves".equals(System.getenv("TOPOLOGY")) ? waves() : topology(), settings());
    var failed = new CountDownLatch(1);
    streams.setStateListener((state, before) -> {
      if (state == KafkaStreams.State.ERROR) {
        failed.countDown();
      }
    });
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
    failed.await();
    System.exit(1);
  }
}

// A Flink job that copies the topic orders to files and to the topic copies. ../kafka_data_test.go describes it.

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringEncoder;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.file.sink.FileSink;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.connector.kafka.source.reader.deserializer.KafkaRecordDeserializationSchema;
import org.apache.flink.runtime.util.EnvironmentInformation;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.filesystem.rollingpolicies.OnCheckpointRollingPolicy;
import org.apache.flink.util.Collector;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.ProducerRecord;

public class Program {
  public static void main(String[] args) throws Exception {
    var state = Path.of(System.getenv("STATE"));
    var flink = StreamExecutionEnvironment.getExecutionEnvironment(configure(state.resolve("checkpoints")));

    var source =
        KafkaSource.<String>builder()
            .setProperties(connection())
            .setTopics("orders")
            .setGroupId("flink")
            .setStartingOffsets(OffsetsInitializer.earliest())
            .setProperty("partition.discovery.interval.ms", "10000") // the default is five minutes
            .setDeserializer(new KeyAndValue())
            .build();
    var files =
        FileSink.forRowFormat(new org.apache.flink.core.fs.Path(state.resolve("output").toUri()), new SimpleStringEncoder<String>())
            .withRollingPolicy(OnCheckpointRollingPolicy.build())
            .build();
    var copies =
        KafkaSink.<String>builder()
            .setKafkaProducerConfig(connection())
            .setDeliveryGuarantee(DeliveryGuarantee.AT_LEAST_ONCE)
            .setRecordSerializer(new Copy())
            .build();

    var orders = flink.fromSource(source, WatermarkStrategy.noWatermarks(), "orders").uid("orders");
    orders.sinkTo(files).uid("files");
    orders.sinkTo(copies).uid("copies");
    System.out.println(EnvironmentInformation.getVersion());
    flink.execute();
  }

  static Properties connection() {
    var settings = new Properties();
    settings.put("bootstrap.servers", System.getenv("BROKERS"));
    settings.put("security.protocol", "SASL_PLAINTEXT");
    settings.put("sasl.mechanism", "PLAIN");
    settings.put(
        "sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";"
            .formatted(System.getenv("LOGIN"), System.getenv("PASSWORD")));
    return settings;
  }

  static Configuration configure(Path checkpoints) throws IOException {
    var config =
        Configuration.fromMap(
            Map.of(
                "parallelism.default", "2",
                "execution.checkpointing.interval", "3 s",
                "execution.checkpointing.dir", checkpoints.toUri().toString(),
                "execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION",
                "jobmanager.bind-host", "127.0.0.1",
                "taskmanager.bind-host", "127.0.0.1",
                "rest.bind-address", "127.0.0.1"));
    lastCheckpoint(checkpoints).ifPresent(last -> config.setString("execution.state-recovery.path", last.toUri().toString()));
    return config;
  }

  // Each run has its own folder, and numbers its checkpoints on from the one that it restored.
  static Optional<Path> lastCheckpoint(Path checkpoints) throws IOException {
    try (var files = Files.walk(Files.createDirectories(checkpoints))) {
      return files
          .filter(file -> file.endsWith("_metadata"))
          .map(Path::getParent)
          .max(Comparator.comparingLong(folder -> Long.parseLong(folder.getFileName().toString().replace("chk-", ""))));
    }
  }

  static class KeyAndValue implements KafkaRecordDeserializationSchema<String> {
    @Override
    public void deserialize(ConsumerRecord<byte[], byte[]> record, Collector<String> out) {
      out.collect(new String(record.key(), UTF_8) + " " + new String(record.value(), UTF_8));
    }

    @Override
    public TypeInformation<String> getProducedType() {
      return Types.STRING;
    }
  }

  static class Copy implements KafkaRecordSerializationSchema<String> {
    @Override
    public ProducerRecord<byte[], byte[]> serialize(String line, KafkaSinkContext context, Long timestamp) {
      var keyAndValue = line.split(" ");
      return new ProducerRecord<>("copies", keyAndValue[0].getBytes(UTF_8), keyAndValue[1].getBytes(UTF_8));
    }
  }
}

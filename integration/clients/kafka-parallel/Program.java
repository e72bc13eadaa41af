// A counting application on Confluent's Parallel Consumer, in the role consume. ../kafka_applications_test.go describes it.
// With SETTINGS=failing=VALUE, its handler throws whenever it gets that record.

import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelConsumerOptions.ProcessingOrder;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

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
    settings.put("group.id", System.getenv("GROUP"));
    settings.put("auto.offset.reset", "earliest");
    settings.put("enable.auto.commit", "false");

    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    var options = ParallelConsumerOptions.<String, String>builder().consumer(consumer).ordering(ProcessingOrder.UNORDERED).build();
    var processor = ParallelStreamProcessor.createEosStreamProcessor(options);
    Runtime.getRuntime().addShutdownHook(new Thread(processor::close));
    processor.subscribe(List.of(System.getenv("TOPICS").split(",")));
    processor.poll(context -> handle(context.getSingleConsumerRecord()));
  }

  static void handle(ConsumerRecord<String, String> record) {
    if (System.getenv("SETTINGS").equals("failing=" + record.value())) {
      throw new IllegalStateException("the record " + record.value() + " fails");
    }
    System.out.println("record " + record.topic() + " " + record.partition() + " " + record.offset() + " " + record.value());
  }
}

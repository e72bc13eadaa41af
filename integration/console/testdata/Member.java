import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Reads the topic "orders" in a group until its input ends, and prints each record's partition and offset. */
public class Member {
  /** Takes the bootstrap address, the group, the client id, group.protocol and auto.offset.reset. */
  public static void main(String[] args) {
    Map<String, Object> config = Map.of(
        "bootstrap.servers", args[0], "group.id", args[1], "client.id", args[2], "group.protocol", args[3], "auto.commit.interval.ms", 200,
        "auto.offset.reset", args[4], "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN", "sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"ops\" password=\"ops\";");
    Thread input = Thread.startVirtualThread(IO::readln);
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of("orders"));
      while (input.isAlive()) {
        consumer.poll(Duration.ofMillis(200)).forEach(r -> IO.println(r.partition() + " " + r.offset()));
      }
    }
  }
}

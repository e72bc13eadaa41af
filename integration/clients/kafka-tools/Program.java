// Tries a feature that the Kafka port lacks. The arguments are the feature, the brokers and a topic.

import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class Program {
  public static void main(String[] args) throws Exception {
    switch (args[0]) {
      case "transaction" -> transaction(args[1], args[2]);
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
}

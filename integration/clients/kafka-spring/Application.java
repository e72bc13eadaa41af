// A counting application on Spring Kafka. ../kafka_applications_test.go describes it.

package shop;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;

@SpringBootApplication
public class Application {
  public static void main(String[] args) {
    for (var setting : System.getenv("SETTINGS").split(",")) {
      var words = setting.split("=");
      if (words.length == 2) {
        System.setProperty("spring.kafka.consumer.properties." + words[0], words[1]);
      }
    }
    SpringApplication.run(Application.class, args);
  }

  @KafkaListener(topics = "#{'${TOPICS}'.split(',')}")
  void count(ConsumerRecord<String, String> record) {
    System.out.println("record " + record.topic() + " " + record.partition() + " " + record.offset() + " " + record.value());
  }
}

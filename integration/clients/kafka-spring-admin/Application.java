// Declares a topic to Spring's KafkaAdmin, and ends once it has started. ../kafka_admin_spring_test.go runs it.

package shop;

import java.io.IOException;
import org.apache.kafka.clients.admin.NewTopic;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.config.TopicBuilder;

@SpringBootApplication
public class Application {
  public static void main(String[] args) {
    try {
      SpringApplication.run(Application.class, args).close();
      System.out.println("end: started");
    } catch (RuntimeException e) { // Spring has logged it
      System.out.println("end: failed");
    }
  }

  /** Waits for a line of input, so that several instances can reach the cluster at the same moment. */
  @Bean
  NewTopic topic() throws IOException {
    System.out.println("waiting");
    System.in.read();
    var topic = TopicBuilder.name(System.getenv("TOPIC")).partitions(Integer.parseInt(System.getenv("PARTITIONS"))).replicas(3);
    for (String config : System.getenv("CONFIGS").split(",")) {
      topic.config(config.split("=")[0], config.split("=")[1]);
    }
    return topic.build();
  }
}

package shop;

import com.rabbitmq.stream.OffsetSpecification;
import java.io.PrintStream;
import java.util.function.Consumer;
import org.springframework.amqp.rabbit.listener.MessageListenerContainer;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.stream.config.ListenerContainerCustomizer;
import org.springframework.cloud.stream.function.StreamBridge;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.support.MessageBuilder;
import org.springframework.rabbit.stream.listener.StreamListenerContainer;

/** Sends 30 numbers through each binding of application.properties, and prints what its functions get. */
@SpringBootApplication
public class Application {
  static final PrintStream OUT = System.out;

  public static void main(String[] args) {
    System.setOut(System.err); // for Spring's log
    SpringApplication.run(Application.class, args);
    OUT.println("started");
  }

  @Bean
  Consumer<String> orders() {
    return number -> OUT.println("orders " + number);
  }

  @Bean
  Consumer<byte[]> invoices() {
    return number -> OUT.println("invoices " + new String(number));
  }

  @Bean
  ListenerContainerCustomizer<MessageListenerContainer> fromFirst() {
    return (container, destination, group) ->
        ((StreamListenerContainer) container).setConsumerCustomizer((id, consumer) -> consumer.offset(OffsetSpecification.first()));
  }

  @Bean
  ApplicationRunner publish(StreamBridge bridge) {
    return args -> {
      for (int n = 0; n < 30; n++) {
        var message = MessageBuilder.withPayload(Integer.toString(n)).setHeader("number", n).build();
        bridge.send("placed", message);
        bridge.send("billed", message);
      }
    };
  }
}

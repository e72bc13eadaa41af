package shop;

import com.rabbitmq.stream.Environment;
import com.rabbitmq.stream.OffsetSpecification;
import java.io.PrintStream;
import java.util.Map;
import org.springframework.amqp.core.AmqpAdmin;
import org.springframework.amqp.core.Binding;
import org.springframework.amqp.core.BindingBuilder;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.core.TopicExchange;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.connection.ConnectionFactory;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.rabbit.stream.config.SuperStream;
import org.springframework.rabbit.stream.listener.ConsumerCustomizer;
import org.springframework.rabbit.stream.listener.StreamListenerContainer;
import org.springframework.rabbit.stream.producer.RabbitStreamTemplate;

/** Declares its streams as beans, publishes 30 numbers to each, and prints what its listeners get. */
@SpringBootApplication
public class Application {
  static final PrintStream OUT = System.out;

  public static void main(String[] args) {
    System.setOut(System.err); // for Spring's log
    SpringApplication.run(Application.class, args);
    OUT.println("started");
  }

  @Bean
  Queue orders() {
    return QueueBuilder.durable("orders").stream().withArgument("x-max-age", "7D").build();
  }

  @Bean
  TopicExchange events() {
    return new TopicExchange("events");
  }

  @Bean
  Binding ordersOfEvents(Queue orders, TopicExchange events) {
    return BindingBuilder.bind(orders).to(events).with("order.#");
  }

  @Bean
  SuperStream invoices() {
    return new SuperStream("invoices", 3);
  }

  /** Spring declares beans at the first AMQP connection, and stream listeners don't open one. */
  @Bean
  SmartInitializingSingleton declareFirst(AmqpAdmin admin) {
    return admin::initialize;
  }

  @Bean
  ConsumerCustomizer fromFirst() {
    return (id, consumer) -> consumer.offset(OffsetSpecification.first());
  }

  @RabbitListener(queues = "orders")
  void streamListener(String number, @Header(name = "region", defaultValue = "eu") String region) {
    OUT.println("stream-listener-" + region + " " + number);
  }

  @Bean
  SimpleMessageListenerContainer amqpListener(ConnectionFactory connections) {
    var container = new SimpleMessageListenerContainer(connections);
    container.setQueueNames("orders");
    container.setConsumerArguments(Map.of("x-stream-offset", "first"));
    container.setMessageListener(message -> OUT.println("amqp-listener " + new String(message.getBody())));
    return container;
  }

  @Bean
  StreamListenerContainer superStreamListener(Environment environment, ConsumerCustomizer fromFirst) {
    var container = new StreamListenerContainer(environment);
    container.superStream("invoices", "billing");
    container.setConsumerCustomizer(fromFirst);
    container.setupMessageListener(message -> OUT.println("super-stream-listener " + new String(message.getBody())));
    return container;
  }

  /** The even orders go over AMQP and have a header, and the odd ones over the stream protocol. */
  @Bean
  ApplicationRunner publish(RabbitTemplate amqp, RabbitStreamTemplate stream) {
    return args -> {
      for (int n = 0; n < 30; n++) {
        String number = Integer.toString(n);
        amqp.convertAndSend("invoices", Integer.toString(n % 3), number);
        if (n % 2 == 1) {
          stream.convertAndSend(number).get();
          continue;
        }
        amqp.invoke(channel -> {
          channel.convertAndSend("events", "order.new", number, message -> {
            message.getMessageProperties().setHeader("region", "us");
            return message;
          });
          channel.waitForConfirmsOrDie(60_000);
          return null;
        });
      }
    };
  }
}

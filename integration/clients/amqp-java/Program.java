import com.rabbitmq.client.AMQP;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import java.nio.charset.StandardCharsets;
import java.util.Date;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;

/** Plays a role of doc.go with RabbitMQ's Java client for AMQP 0-9-1. */
public class Program {
  static final String ROLE = System.getenv("ROLE"), STREAM = System.getenv("STREAM"), OFFSET = System.getenv("OFFSET");
  static final int ROUND = 100;
  static Channel channel;

  public static void main(String[] args) throws Exception {
    var factory = new ConnectionFactory();
    factory.setHost(System.getenv().getOrDefault("BROKER_HOST", "localhost"));
    factory.setPort(Integer.parseInt(System.getenv("PORT")));
    channel = factory.newConnection().createChannel();
    channel.queueDeclare(STREAM, true, false, false, Map.of("x-queue-type", "stream", "x-max-age", "7D"));
    channel.exchangeDeclare("events", "topic", true);
    channel.queueBind(STREAM, "events", "number.*");
    channel.confirmSelect();
    channel.basicQos(30);
    switch (ROLE) {
      case "publish" -> publish();
      case "publish-properties" -> publishProperties();
      default -> consume();
    }
  }

  static void publish() throws Exception {
    System.out.println("ready");
    for (var input = new Scanner(System.in); input.hasNextInt(); ) {
      int first = input.nextInt();
      for (int n = first; n < first + ROUND; n++) {
        channel.basicPublish("events", "number.new", null, Integer.toString(n).getBytes());
      }
      channel.waitForConfirmsOrDie();
      System.out.print("confirmed\n".repeat(ROUND));
    }
  }

  static void publishProperties() throws Exception {
    System.out.println("ready");
    var headers = new HashMap<String, Object>(Map.of(
        "text", "é", "int", -7, "long", 1L << 40, "flag", true, "bytes", "raw".getBytes(), "time", new Date(1700000001000L),
        "x-list", List.of(1, "two"), "x-table", Map.of("key", "value")));
    headers.put("none", null);
    var properties = new AMQP.BasicProperties.Builder()
        .contentType("text/plain").contentEncoding("identity").headers(headers).deliveryMode(2).priority(5)
        .correlationId("c-1").replyTo("my answers").expiration("60000").messageId("m-1").timestamp(new Date(1700000000000L))
        .type("order").userId("guest").appId("shop").build();
    channel.basicPublish("events", "number.new", properties, "body".getBytes());
    channel.waitForConfirmsOrDie();
    System.out.println("confirmed");
  }

  static void consume() throws Exception {
    boolean stored = ROLE.equals("consume-stored");
    var arguments = new HashMap<String, Object>(Map.of("x-stream-offset", OFFSET == null ? "first" : Long.valueOf(OFFSET)));
    if (stored) {
      arguments.put("x-stream-automatic-offset-tracking", true);
    }
    var seen = new AtomicInteger();
    channel.basicConsume(STREAM, false, "reader", false, false, arguments, (tag, message) -> {
      if (seen.incrementAndGet() > ROUND && stored) {
        return;
      }
      var offset = message.getProperties().getHeaders().get("x-stream-offset");
      System.out.println(ROLE.equals("consume-properties") ? describe(message) : "message " + STREAM + " " + offset + " " + new String(message.getBody()));
      channel.basicAck(message.getEnvelope().getDeliveryTag(), false);
    }, tag -> System.out.println("cancelled"));
  }

  static String describe(Delivery message) {
    var p = message.getProperties();
    var fields = new HashMap<String, Object>(Map.of(
        "content_type", p.getContentType(), "content_encoding", p.getContentEncoding(), "headers", p.getHeaders(),
        "delivery_mode", p.getDeliveryMode(), "priority", p.getPriority(), "correlation_id", p.getCorrelationId(),
        "reply_to", p.getReplyTo(), "expiration", p.getExpiration()));
    fields.putAll(Map.of(
        "message_id", p.getMessageId(), "timestamp", p.getTimestamp(), "type", p.getType(), "user_id", p.getUserId(), "app_id", p.getAppId(),
        "exchange", message.getEnvelope().getExchange(), "routing_key", message.getEnvelope().getRoutingKey(),
        "body", new String(message.getBody(), StandardCharsets.UTF_8)));
    return json(fields);
  }

  static String json(Object value) {
    if (value instanceof Map<?, ?> map) {
      return map.entrySet().stream().map(e -> json(e.getKey()) + ":" + json(e.getValue())).collect(Collectors.joining(",", "{", "}"));
    }
    if (value instanceof List<?> list) {
      return list.stream().map(Program::json).collect(Collectors.joining(",", "[", "]"));
    }
    if (value instanceof Date date) {
      return Long.toString(date.getTime() / 1000);
    }
    return value == null || value instanceof Number || value instanceof Boolean ? String.valueOf(value) : "\"" + value + "\"";
  }
}

import com.rabbitmq.stream.*;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Scanner;

/** Runs applications with the official Java client. ../doc.go describes its input and output. */
public class Applications {
  public static void main(String[] args) {
    try (var broker = Environment.builder().host(args[0]).port(Integer.parseInt(args[1])).rpcTimeout(Duration.ofMinutes(1)).build()) {
      var consumers = new ArrayList<Consumer>();
      var lines = new Scanner(System.in);
      for (String line = lines.nextLine(); !line.isEmpty(); line = lines.nextLine()) {
        String[] words = line.split(" ");
        consumers.add(consume(broker, words[0], words[1], words[2], start(words[3], Long.parseLong(words[4]))));
      }
      System.out.println("ready");
      lines.hasNextLine();
      consumers.forEach(Consumer::close);
    } catch (Throwable failure) {
      failure.printStackTrace();
      System.exit(1);
    }
    System.exit(0); // The client's threads would keep the process alive.
  }

  static OffsetSpecification start(String kind, long value) {
    return switch (kind) {
      case "first" -> OffsetSpecification.first();
      case "offset" -> OffsetSpecification.offset(value);
      case "time" -> OffsetSpecification.timestamp(value);
      default -> OffsetSpecification.next();
    };
  }

  static Consumer consume(Environment broker, String name, String kind, String tracking, OffsetSpecification start) {
    var builder = broker.consumerBuilder().stream(name).offset(start).messageHandler((context, message) -> {
      if (tracking.equals("manual")) {
        context.storeOffset();
      }
      System.out.println(name + " " + context.offset() + " " + new String(message.getBodyAsBinary()));
    });
    if (kind.equals("unnamed")) {
      return builder.build();
    }
    builder.name(name);
    if (kind.equals("group")) {
      builder.singleActiveConsumer();
    }
    switch (tracking) {
      case "automatic" -> builder.autoTrackingStrategy().flushInterval(Duration.ofSeconds(2));
      case "manual" -> builder.manualTrackingStrategy().checkInterval(Duration.ofSeconds(2));
      default -> {
        builder.noTrackingStrategy();
        if (kind.equals("group")) {
          builder.consumerUpdateListener(context -> start);
        }
      }
    }
    return builder.build();
  }
}

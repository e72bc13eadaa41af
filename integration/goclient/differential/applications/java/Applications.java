import com.rabbitmq.stream.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;

/** Runs applications with the official Java client. ../doc.go describes its input and output. */
public class Applications {
  /** The kinds of manual tracking whose timer fires at a chosen point of the subscription. */
  static final Set<String> TIMED = Set.of("before", "during", "after");
  static final CompletableFuture<Void> allSubscribed = new CompletableFuture<>();

  final TrackingTimer timer = new TrackingTimer();
  final Environment broker;

  Applications(String[] address, boolean timed) {
    var builder = Environment.builder().host(address[0]).port(Integer.parseInt(address[1])).rpcTimeout(Duration.ofMinutes(1));
    broker = (timed ? builder.scheduledExecutorService(timer) : builder).build();
  }

  public static void main(String[] args) {
    try {
      var byTimer = new HashMap<String, Applications>(); // One timer serves all consumers of an Environment.
      var consumers = new ArrayList<Consumer>();
      var lines = new Scanner(System.in);
      for (String line = lines.nextLine(); !line.isEmpty(); line = lines.nextLine()) {
        String[] words = line.split(" ");
        boolean timed = TIMED.contains(words[2]);
        var applications = byTimer.computeIfAbsent(timed ? words[2] : "", key -> new Applications(args, timed));
        consumers.add(applications.consume(words[0], words[1], words[2], start(words[3], Long.parseLong(words[4])), !words[5].equals(words[0])));
      }
      allSubscribed.complete(null);
      System.out.println("ready");
      lines.hasNextLine();
      consumers.forEach(Consumer::close);
      byTimer.values().forEach(applications -> applications.broker.close());
    } catch (Throwable failure) {
      failure.printStackTrace();
      System.exit(1);
    }
    System.exit(0); // The client's threads would keep the process alive.
  }

  static OffsetSpecification start(String kind, long value) {
    return switch (kind) {
      case "first" -> OffsetSpecification.first();
      case "last" -> OffsetSpecification.last();
      case "offset" -> OffsetSpecification.offset(value);
      case "time" -> OffsetSpecification.timestamp(value);
      default -> OffsetSpecification.next();
    };
  }

  Consumer consume(String name, String kind, String tracking, OffsetSpecification start, boolean partitioned) {
    boolean manual = TIMED.contains(tracking) || tracking.equals("manual") || tracking.equals("untimed");
    var builder = partitioned ? broker.consumerBuilder().superStream(name) : broker.consumerBuilder().stream(name);
    builder.offset(start).messageHandler((context, message) -> {
      if (tracking.equals("after") && context.offset() == 0) {
        allSubscribed.join();
        timer.fire();
      }
      if (manual) {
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
    if (manual) {
      builder.manualTrackingStrategy().checkInterval(Duration.ofSeconds(tracking.equals("untimed") ? 0 : 2));
    } else if (tracking.equals("automatic")) {
      builder.autoTrackingStrategy().flushInterval(Duration.ofSeconds(2));
    } else {
      builder.noTrackingStrategy();
      if (kind.equals("group")) {
        builder.consumerUpdateListener(context -> start);
      }
    }
    if (tracking.equals("before")) {
      builder.subscriptionListener(context -> timer.fire());
    }
    var consumer = builder.build();
    if (tracking.equals("during")) {
      timer.fire(); // The broker still delays a group's activation.
    }
    return consumer;
  }

  /** Runs the library's periodic check of stored offsets on demand, and its other tasks as usual. */
  static class TrackingTimer extends ScheduledThreadPoolExecutor {
    volatile Runnable check;

    TrackingTimer() {
      super(2);
    }

    @Override
    public ScheduledFuture<?> scheduleAtFixedRate(Runnable task, long delay, long period, TimeUnit unit) {
      if (StackWalker.getInstance().walk(frames -> frames.noneMatch(frame -> frame.getClassName().endsWith("OffsetTrackingCoordinator")))) {
        return super.scheduleAtFixedRate(task, delay, period, unit);
      }
      check = task;
      return schedule(task, 1, TimeUnit.DAYS);
    }

    void fire() {
      check.run();
    }
  }
}

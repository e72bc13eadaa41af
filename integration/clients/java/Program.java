import com.rabbitmq.stream.*;
import com.rabbitmq.stream.compression.Compression;
import io.netty.handler.ssl.SslContextBuilder;
import java.io.File;
import java.util.ArrayList;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;

/** Plays one role with the official Java client. ../doc.go describes the roles. */
public class Program {
  static final String STREAM = System.getenv("STREAM");

  public static void main(String[] args) {
    try {
      play(System.getenv("ROLE"), connect());
      Thread.currentThread().join();
    } catch (Throwable failure) {
      failure.printStackTrace();
      System.exit(1); // The client's threads would keep the process alive.
    }
  }

  static Environment connect() throws Exception {
    // For guest at "localhost", the client would ignore the addresses of the other nodes.
    String address = "guest:guest@" + System.getenv().getOrDefault("BROKER_HOST", "127.0.0.1") + ":" + System.getenv("PORT");
    String tokens = System.getenv("TOKEN_URL");
    if (tokens != null) {
      return Environment.builder().host("127.0.0.1").port(Integer.parseInt(System.getenv("PORT"))).oauth2()
          .tokenEndpointUri(tokens).clientId("app").clientSecret("secret").grantType("client_credentials").environmentBuilder().build();
    }
    String authority = System.getenv("CA_FILE");
    if (authority == null) {
      return Environment.builder().uri("rabbitmq-stream://" + address).build();
    }
    var context = SslContextBuilder.forClient().trustManager(new File(authority)).build();
    var builder = Environment.builder().uri("rabbitmq-stream+tls://" + address);
    return builder.tls().sslContext(context).environmentBuilder().build();
  }

  static void play(String role, Environment broker) throws InterruptedException {
    var producer = broker.producerBuilder();
    var consumer = broker.consumerBuilder().offset(OffsetSpecification.first()).messageHandler(guarded(Program::print));
    switch (role) {
      case "publish" -> {
        broker.streamCreator().stream(STREAM).create();
        publish(producer.stream(STREAM), false);
      }
      case "publish-named", "publish-reconnecting" -> publish(producer.stream(STREAM).name("writer"), true);
      case "publish-resending" -> publishResending(producer.stream(STREAM).name("writer").build());
      case "publish-batches" -> publish(producer.stream(STREAM).subEntrySize(100).compression(Compression.GZIP), false);
      case "publish-filtered" -> publish(producer.stream(STREAM).filterValue(Program::colour), false);
      case "publish-partitioned" -> {
        broker.streamCreator().name(STREAM).superStream().partitions(3).creator().create();
        publish(producer.superStream(STREAM).routing(Program::body).producerBuilder(), false);
      }
      case "consume" -> consumer.stream(STREAM).offset(start()).build();
      case "consume-failing" -> consumer.stream(STREAM).messageHandler(guarded(Program::printOrFail)).build();
      case "consume-unguarded" -> consumer.stream(STREAM).messageHandler(Program::printOrFail).build();
      case "consume-reconnecting" -> consumer.stream(STREAM).messageHandler(withoutRepeats(guarded(Program::print))).build();
      case "consume-filtered" -> consumer.stream(STREAM).filter().values(System.getenv("FILTER")).postFilter(m -> true).builder().build();
      case "consume-group" -> consumer.superStream(STREAM).name("reader").singleActiveConsumer()
          .noTrackingStrategy().consumerUpdateListener(context -> OffsetSpecification.first()).build();
      case "consume-tracked-group" -> consumer.superStream(STREAM).name("reader").singleActiveConsumer().build();
      case "consume-stored" -> consumer.stream(STREAM).name("reader").manualTrackingStrategy().builder()
          .messageHandler(guarded(Program::printAndStore)).build();
      default -> throw new IllegalArgumentException("unknown role " + role);
    }
  }

  static OffsetSpecification start() {
    String offset = System.getenv("OFFSET");
    return offset == null ? OffsetSpecification.first() : OffsetSpecification.offset(Long.parseLong(offset));
  }

  static void publish(ProducerBuilder builder, boolean withIds) throws InterruptedException {
    Producer producer = builder.build();
    System.out.println("ready");
    for (var rounds = new Scanner(System.in); rounds.hasNextInt(); ) {
      int first = rounds.nextInt();
      for (int n = first; n < first + 100; n++) {
        var message = producer.messageBuilder().addData(String.valueOf(n).getBytes());
        if (withIds) {
          message.publishingId(n + 1);
        }
        Message built = message.build();
        while (!send(producer, built)) {
          Thread.sleep(50);
        }
      }
    }
  }

  /** After an error, goes back to the first message that is not confirmed. */
  static void publishResending(Producer producer) throws InterruptedException {
    System.out.println("ready");
    for (var rounds = new Scanner(System.in); rounds.hasNextInt(); ) {
      int next = rounds.nextInt();
      for (int end = next + 100; next < end; Thread.sleep(50)) {
        int confirmed = sendRange(producer, next, end);
        System.out.print("confirmed\n".repeat(confirmed));
        next += confirmed;
      }
    }
  }

  /** Waits for all outcomes, and returns how many messages were confirmed before the first failure. */
  static int sendRange(Producer producer, int first, int end) {
    var outcomes = new ArrayList<CompletableFuture<Boolean>>();
    for (int n = first; n < end; n++) {
      var outcome = new CompletableFuture<Boolean>();
      outcomes.add(outcome);
      var message = producer.messageBuilder().publishingId(n + 1).addData(String.valueOf(n).getBytes());
      producer.send(message.build(), status -> outcome.complete(status.isConfirmed()));
      if (!outcome.getNow(true)) {
        break; // A later message must not overtake it.
      }
    }
    outcomes.forEach(CompletableFuture::join);
    return (int) outcomes.stream().takeWhile(CompletableFuture::join).count();
  }

  /** Returns false if the client refused the message at once because it is reconnecting. */
  static boolean send(Producer producer, Message message) {
    var taken = new AtomicBoolean(true);
    producer.send(message, status -> {
      if (status.getCode() == Constants.CODE_PRODUCER_NOT_AVAILABLE) {
        taken.set(false);
      } else {
        System.out.println(status.isConfirmed() ? "confirmed" : "refused " + status.getCode());
      }
    });
    return taken.get();
  }

  /** The client resubscribes at the last offset that it handled, which would repeat that message. */
  static MessageHandler withoutRepeats(MessageHandler handler) {
    var last = new AtomicLong(-1);
    return (context, message) -> {
      if (last.getAndSet(context.offset()) != context.offset()) {
        handler.handle(context, message);
      }
    };
  }

  /** The client drops the rest of a chunk if a handler throws. */
  static MessageHandler guarded(MessageHandler handler) {
    return (context, message) -> {
      try {
        handler.handle(context, message);
      } catch (Exception failure) {
        // An application would retry, set the message aside, or exit.
        System.err.println("offset " + context.offset() + " failed: " + failure);
      }
    };
  }

  static void printOrFail(MessageHandler.Context context, Message message) {
    if (context.offset() % 10_000 == 5_050) {
      throw new IllegalStateException("a bad message");
    }
    print(context, message);
  }

  static int received;

  static void printAndStore(MessageHandler.Context context, Message message) {
    if (++received <= 100) {
      print(context, message);
    }
    if (received == 100) {
      context.storeOffset();
    }
  }

  static void print(MessageHandler.Context context, Message message) {
    System.out.println("message " + context.stream() + " " + context.offset() + " " + body(message));
  }

  static String body(Message message) {
    return new String(message.getBodyAsBinary());
  }

  static String colour(Message message) {
    return Integer.parseInt(body(message)) / 100 % 2 == 0 ? "red" : "blue";
  }
}

import com.rabbitmq.stream.*;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;

/**
 * Fills a stream and reads it with the official Java client and its default settings. The arguments
 * are the port, the stream, the number of messages and the messages in a sub-batch. java_test.go
 * runs it.
 */
public class Reader {
  public static void main(String[] args) {
    try {
      var address = new Address("127.0.0.1", Integer.parseInt(args[0]));
      var broker = Environment.builder().host(address.host()).port(address.port()).addressResolver(any -> address).build();
      int count = Integer.parseInt(args[2]);
      fill(broker.producerBuilder().stream(args[1]).subEntrySize(Integer.parseInt(args[3])).build(), count);
      System.out.println("filled");
      for (var requests = new Scanner(System.in); requests.hasNextLine(); requests.nextLine()) {
        System.out.println(read(broker, args[1], count));
      }
    } catch (Throwable failure) {
      failure.printStackTrace();
    }
    System.exit(1); // The client's threads would keep the process alive.
  }

  static void fill(Producer producer, int count) throws InterruptedException {
    var open = new CountDownLatch(count);
    var body = new byte[100];
    for (int i = 0; i < count; i++) {
      producer.send(producer.messageBuilder().addData(body).build(), status -> {
        if (!status.isConfirmed()) {
          System.err.println("the broker refused a message with code " + status.getCode());
          System.exit(1);
        }
        open.countDown();
      });
    }
    open.await();
  }

  /** Returns the nanoseconds from the first message to the last, which leaves out connecting. */
  static long read(Environment broker, String stream, int count) throws InterruptedException {
    var open = new CountDownLatch(count);
    var begin = new long[1];
    Consumer consumer = broker.consumerBuilder().stream(stream).offset(OffsetSpecification.first()).messageHandler((context, message) -> {
      if (begin[0] == 0) {
        begin[0] = System.nanoTime();
      }
      open.countDown();
    }).build();
    open.await();
    long took = System.nanoTime() - begin[0];
    consumer.close();
    return took;
  }
}

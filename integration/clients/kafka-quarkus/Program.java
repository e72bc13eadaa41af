// Stands in for the browser of Quarkus's Dev UI, whose pages talk JSON-RPC over a WebSocket.
// It sends each line of its input, and prints each message that it gets.

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.WebSocket;
import java.util.Scanner;
import java.util.concurrent.CompletionStage;

public class Program implements WebSocket.Listener {
  public static void main(String[] args) {
    var address = URI.create("ws://127.0.0.1:" + System.getenv("PORT") + "/q/dev-ui/json-rpc-ws");
    var socket = HttpClient.newHttpClient().newWebSocketBuilder().buildAsync(address, new Program()).join();
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      socket.sendText(input.nextLine(), true).join();
    }
  }

  @Override
  public CompletionStage<?> onText(WebSocket socket, CharSequence part, boolean last) {
    System.out.print(part.toString().replace("\n", "") + (last ? "\n" : ""));
    socket.request(1);
    return null;
  }
}

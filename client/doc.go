// Package client is a Go client for Millrace and for other brokers of the stream protocol.
//
// # What a service needs
//
//   - To connect: [Connect], or [Open] with [Options], and [Client.Close].
//   - To create streams: [Client.DeclareStream] and [Client.DeclareSuperStream].
//   - To publish a [Message]: [Client.Publish], or [Client.Send] and then [Client.Flush].
//   - To consume: [Client.Consume], or [Client.ConsumeBatch] with [BatchOptions] for batches, parallel
//     partitions, retries and a graceful stop. [First], [Next] and [Since] say where to start.
//   - To turn one stream into another, exactly once: [Client.Relay].
//   - To set a bad message aside: [Client.DeadLetter].
//
// A service can ignore the types Conn, Publisher, Consumer, ReliablePublisher, ReliableConsumer and Raw, and
// all that belongs to them.
//
// # Layers
//
// The package has three layers:
//
//   - Client publishes and consumes messages with properties, on streams and super streams. It
//     stores the offsets of named consumers. It is built on the next layer.
//   - ReliablePublisher and ReliableConsumer reconnect to another broker. They find it through the
//     configured addresses and the cluster's metadata.
//   - Conn is one connection with its publishers and consumers, with as few copies and
//     locks as the protocol allows. When it breaks, everything on it ends with the reason.
//
// The two lower layers are for tools. Their publishers send only full or flushed frames, and take
// encoded messages (WrapData). Their callbacks may run before the constructor returns. Raw is
// for tests: it sends any bytes, right or wrong, and reads frames.
//
// Each Conn has two goroutines. One reads frames and runs the callbacks. A slow callback delays
// all else on its connection. A callback must not wait for a response there: nothing would read it.
// The other sends heartbeats, credits and responses to the broker's requests. So reading never
// waits for writing, which would deadlock with a broker that is waiting for us to read.
//
// # Source files
//
// A file's name begins with its subject. In reading order:
//
//   - client, message, declare: a Client, its messages and its streams.
//   - send: Publish and Send.
//   - consume: Consume and ConsumeBatch.
//   - relay: Relay.
//   - reliable, reconnect: the layer that reconnects.
//   - conn, publisher, consumer: one connection.
//   - errors, mutex: what all layers share.
package client

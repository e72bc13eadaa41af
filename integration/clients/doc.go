// Package clients tests that RabbitMQ's stream clients, AMQP clients and tools work with Millrace, unmodified.
//
// The tests run only for the names in CLIENTS, because they download packages and
// need other toolchains. The Go client's tests are in integration/goclient.
//
//	CLIENTS=all go test ./integration/clients -count 1 -timeout 30m -v
//
//	name                                     needs
//	java, amqp-java, spring, spring-cloud    JDK 25, Maven
//	javascript, amqplib                      Node.js 26, npm
//	python, pika, faststream                 Python 3.15, pip
//	rstream-1.0, amqpstorm                   the same
//	rust                                     cargo, a C compiler
//	tools                                    Debian 12's apt-get and python3, Python 3.15, pip, Node.js 26, npm
//	kafka-applications                       JDK 25, Maven, Python 3.15, pip, Node.js 26, npm
//	kafka-tools                              JDK 25, Maven
//	kafka-data-tools                         JDK 25, Maven, Python 3.15, pip
//
// The tests of Kafka's clients also need CASES=all. They are the steps kafka-* of make long.
// TestKafkaLibraries also needs cargo, make and a C++ compiler, because two libraries compile librdkafka.
// The tests of Kafka Connect need Debian's package postgresql.
// The tests of Terraform's provider need OpenTofu, whose path is in TOFU.
// kafka_applications_test.go describes the counting applications that most of these tests run.
//
// Downloads and build output go to millrace/clients in the user's cache directory.
//
// # Programs
//
// Each language's folder has one program. The programs check nothing; all checks
// are in features_test.go, so every client meets the same ones. A program connects
// to BROKER_HOST or localhost at PORT, over TLS if CA_FILE is set. It plays the ROLE on the STREAM
// until the test kills it. The Java program logs in with tokens from TOKEN_URL, if that is set.
//
// A publisher prints "ready". Each line of its input then starts a round: the line
// is a number, and the program publishes the 100 numbers from there as text. It
// prints "confirmed" for each confirmed message.
//
//	publish               creates the stream first
//	publish-named         is named "writer" and gives number n the publishing id n+1
//	publish-batches       sends sub-batches compressed with gzip
//	publish-filtered      sets the filter value "red" in even hundreds, "blue" in odd ones
//	publish-partitioned   creates a super stream of three partitions and routes by hash
//	publish-reconnecting  is publish-named, and survives the loss of its node
//
// A consumer prints "message STREAM OFFSET BODY" for each message.
//
//	consume               starts at the first message, or at OFFSET if that is set
//	consume-filtered      asks for the filter value FILTER, and does no filtering of its own
//	consume-group         joins the group "reader" on a super stream, and reads each
//	                      partition that it is given from the first message
//	consume-stored        reads 100 messages after the offset stored for "reader",
//	                      and stores the offset of the last one
//	consume-reconnecting  is consume, and survives the loss of its node
//
// In the role consume-failing, the handler throws at one message in 10,000 and the program catches that.
// Rust lacks this role. In consume-unguarded, the Java and Python programs leave the exception to the client.
//
// Only the Java program has these roles:
//
//	publish-resending     is publish-named, and resends from the first message that has failed
//	consume-tracked-group is consume-group with the library's automatic tracking
//
// Only the JavaScript program has the role consume-briefly. It prints "ready", and subscribes 100
// times for each line of its input. Each time it prints "early" if its handler ran before
// declareConsumer returned, or else "in order".
//
// # AMQP 0-9-1
//
// The programs for pika, amqplib and amqp-java declare the stream and bind it to a topic exchange.
// amqp_test.go checks them. They have the roles publish, consume (from OFFSET, if that is set) and
// consume-stored, in which the node stores the acks, and these two:
//
//	publish-properties    publishes one message with every property, without waiting for input
//	consume-properties    prints the properties and the body of each message as JSON
//
// The program for pika also has the roles consume-filtered and consume-plain. The latter sends no arguments
// and no prefetch count, requeues the message REQUEUE, and prints "closed CODE" if the node closes the connection.
//
// The folders spring, spring-cloud and faststream hold applications that publish and consume by
// themselves. applications_test.go checks what they print. large_test.go does so for the folders
// rstream-1.0 and amqpstorm.
package clients

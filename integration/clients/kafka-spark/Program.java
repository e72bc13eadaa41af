// A Spark job that copies the topic orders to files. ../kafka_data_test.go describes it.

import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

public class Program {
  public static void main(String[] args) throws Exception {
    var state = System.getenv("STATE");
    var spark =
        SparkSession.builder()
            .master("local[2]")
            .config("spark.ui.enabled", false)
            .config("spark.driver.host", "127.0.0.1")
            .config("spark.driver.bindAddress", "127.0.0.1")
            .config("spark.log.level", "WARN")
            .config("spark.sql.warehouse.dir", state + "/warehouse")
            .getOrCreate();
    System.out.println(spark.version());
    spark
        .readStream()
        .format("kafka")
        .option("kafka.bootstrap.servers", System.getenv("BROKERS"))
        .option("kafka.security.protocol", "SASL_PLAINTEXT")
        .option("kafka.sasl.mechanism", "PLAIN")
        .option(
            "kafka.sasl.jaas.config",
            "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";"
                .formatted(System.getenv("LOGIN"), System.getenv("PASSWORD")))
        .option("subscribe", "orders")
        .option("startingOffsets", "earliest")
        .load()
        .selectExpr("concat(string(key), ' ', string(value))")
        .writeStream()
        .format("text")
        .option("checkpointLocation", state + "/checkpoints")
        .trigger(Trigger.ProcessingTime("3 seconds"))
        .start(state + "/output")
        .awaitTermination();
  }
}

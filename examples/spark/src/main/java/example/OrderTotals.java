package example;

import java.util.concurrent.TimeoutException;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.StreamingQueryException;
import org.apache.spark.sql.streaming.Trigger;

/** Counts the new records of the topic "orders" by value, writes the totals to "order-totals", and exits. */
public final class OrderTotals {
    public static void main(String[] args) throws StreamingQueryException, TimeoutException {
        if (args.length != 2) {
            System.err.println("usage: java -jar spark.jar BOOTSTRAP_SERVERS CHECKPOINT_DIRECTORY");
            System.exit(2);
        }
        String bootstrapServers = args[0];
        String checkpointDirectory = args[1];
        SparkSession spark = SparkSession.builder()
            .appName("order-totals")
            .master("local[2]")
            .config("spark.driver.host", "localhost")
            .config("spark.ui.enabled", false)
            .config("spark.sql.shuffle.partitions", 2)
            .getOrCreate();

        Dataset<Row> orders = spark.readStream().format("kafka")
            .option("kafka.bootstrap.servers", bootstrapServers)
            .option("subscribe", "orders")
            .option("startingOffsets", "earliest")
            .load();
        orders.groupBy("value").count()
            .selectExpr("value AS key", "CAST(count AS STRING) AS value")
            .writeStream().format("kafka")
            .option("kafka.bootstrap.servers", bootstrapServers)
            .option("topic", "order-totals")
            .option("checkpointLocation", checkpointDirectory)
            .outputMode("update")
            .trigger(Trigger.AvailableNow())
            .start()
            .awaitTermination();
        spark.stop();
    }
}

import org.apache.spark.sql.SparkSession;

/** Takes HOST:PORT and a topic, and prints the offset, time and value of each committed record. Four tasks read a range each. */
public final class PrintTopic {
    private PrintTopic() {}

    public static void main(String[] args) {
        SparkSession spark = SparkSession.builder().master("local[2]").config("spark.ui.enabled", false).getOrCreate();
        spark.read().format("kafka").option("kafka.bootstrap.servers", args[0]).option("subscribe", args[1])
            .option("kafka.isolation.level", "read_committed").option("minPartitions", 4).load()
            .selectExpr("offset", "unix_millis(timestamp)", "cast(value as string)").collectAsList()
            .forEach(row -> System.out.println(row.mkString(" ")));
        spark.stop();
    }
}

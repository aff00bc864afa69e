"""Counts the orders of each item, as OrderTotals.java does."""

from pyspark.sql import SparkSession


def count_orders(spark: SparkSession, bootstrap_servers: str, checkpoint_directory: str) -> None:
    """Returns when it has read all orders that the checkpoint does not have yet."""
    kafka = {"kafka.bootstrap.servers": bootstrap_servers}
    orders = spark.readStream.format("kafka").options(**kafka, subscribe="orders", startingOffsets="earliest").load()
    totals = orders.groupBy("value").count().selectExpr("value AS key", "CAST(count AS STRING) AS value")
    sink = totals.writeStream.format("kafka").options(**kafka, topic="order-totals", checkpointLocation=checkpoint_directory)
    sink.outputMode("update").trigger(availableNow=True).start().awaitTermination()

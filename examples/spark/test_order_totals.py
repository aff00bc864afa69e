import pyspark
import pytest
from order_totals import count_orders
from pyspark.sql import SparkSession


@pytest.fixture(scope="session")
def spark():
    connector = f"org.apache.spark:spark-sql-kafka-0-10_2.13:{pyspark.__version__}"
    settings = {"spark.jars.packages": connector, "spark.sql.shuffle.partitions": 1}
    with SparkSession.builder.master("local[1]").config(map=settings).getOrCreate() as session:
        yield session


def test_a_second_run_counts_on(spark, ottla_broker, tmp_path):
    for items in ["tea", "milk", "tea"], ["tea"]:
        ottla_broker.seed([{"topic": "orders", "value": item} for item in items])
        count_orders(spark, ottla_broker.bootstrap_servers, str(tmp_path))
    totals = {record["key"]: record["value"] for record in ottla_broker.read("order-totals")}
    assert totals == {"tea": "3", "milk": "1"}

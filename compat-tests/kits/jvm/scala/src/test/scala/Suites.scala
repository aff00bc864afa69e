package sample

import java.nio.file.Files

import scala.jdk.CollectionConverters._

import com.github.dockerjava.api.command.InspectContainerResponse
import com.github.dockerjava.api.model.PortBinding
import io.github.embeddedkafka.{EmbeddedKafka, EmbeddedKafkaConfig}
import org.scalatest.BeforeAndAfterAll
import org.scalatest.funsuite.AnyFunSuite
import org.scalatest.wordspec.AnyWordSpec
import org.testcontainers.containers.GenericContainer
import org.testcontainers.images.builder.Transferable
import org.testcontainers.kafka.{ConfluentKafkaContainer, KafkaContainer}
import ottla.test.Ottla
import sbt.testing.{SuiteSelector, TaskDef}

object Brokers {
  def onOttla: Long = ProcessHandle.current.children.count
}

/** The constructor runs before ScalaTest does anything that the kit could notice. */
class Containers extends AnyFunSuite with BeforeAndAfterAll {
  val kafka = new KafkaContainer("apache/kafka:3.9.1").withEnv("KAFKA_NUM_PARTITIONS", "3")
  kafka.start()

  override def afterAll(): Unit = kafka.stop()

  test("it has its variables, its scripts and the calls") {
    Clients.send(kafka.getBootstrapServers, "orders", "tea")
    assert(kafka.execInContainer("kafka-topics.sh", "--describe", "--topic", "orders").getStdout.contains("PartitionCount: 3"))
    Ottla.of(kafka).reset()
    assert(Clients.values(kafka.getBootstrapServers, "orders").isEmpty)
  }

  test("a subclass gets its hook and its port") {
    val port = Clients.freePort()
    var seen = ""
    val other = new KafkaContainer("apache/kafka:3.9.1") {
      override def containerIsStarted(info: InspectContainerResponse): Unit = seen = getBootstrapServers
    }
    other.withCreateContainerCmdModifier(_.getHostConfig.withPortBindings(PortBinding.parse(s"$port:9092")))
    other.start()
    other.stop()
    assert(seen == s"localhost:$port" && !other.isRunning)
  }

  test("a class that is loaded later is replaced") {
    val other = new ConfluentKafkaContainer("confluentinc/cp-kafka:7.6.0")
    other.start()
    try assert(Clients.send(other.getBootstrapServers, "orders", "tea").offset == 0) finally other.stop()
  }

  test("other containers, and one with a file, ask for Docker") {
    val withFile = new KafkaContainer("apache/kafka:3.8.0").withCopyToContainer(Transferable.of("x"), "/x")
    for (other <- Seq(new GenericContainer("postgres:17"), withFile)) {
      assert(intercept[IllegalStateException](other.start()).getMessage.contains("Docker"))
    }
  }
}

class Embedded extends AnyWordSpec with EmbeddedKafka {
  "embedded-kafka" should {
    "take fixed ports and properties" in {
      implicit val config = EmbeddedKafkaConfig(Clients.freePort(), Clients.freePort(), Map("num.partitions" -> "3"))
      withRunningKafka {
        assert(Brokers.onOttla == 1)
        publishStringMessageToKafka("orders", "tea")
        assert(consumeFirstStringMessageFrom("orders") == "tea")
        val consumer = Clients.consumer(s"localhost:${config.kafkaPort}", Map.empty[String, AnyRef].asJava)
        try assert(consumer.partitionsFor("orders").size == 3) finally consumer.close()
      }
      assert(Brokers.onOttla == 0)
    }

    "find a port, and have further listeners" in {
      val other = Clients.freePort()
      withRunningKafkaOnFoundPort(EmbeddedKafkaConfig(0, 0)) { implicit found =>
        assert(Brokers.onOttla == 1)
        createCustomTopic("orders", Map("cleanup.policy" -> "compact"), 2).get
      }
      val (port, controller) = (Clients.freePort(), Clients.freePort())
      val isKraft = classOf[EmbeddedKafkaConfig].getMethods.exists(_.getName == "controllerPort")
      val listeners = s"BROKER://localhost:$port,OTHER://localhost:$other"
      implicit val config = EmbeddedKafkaConfig(port, controller, Map(
        "listeners" -> (listeners + (if (isKraft) s",CONTROLLER://localhost:$controller" else "")),
        "advertised.listeners" -> listeners,
        "inter.broker.listener.name" -> "BROKER",
        "listener.security.protocol.map" -> "BROKER:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT"))
      withRunningKafka {
        publishStringMessageToKafka("orders", "tea")
        assert(Clients.values(s"localhost:$other", "orders").asScala == Seq("tea"))
      }
    }

    "keep the records of a directory over a restart" in {
      val first = EmbeddedKafka.start()(EmbeddedKafkaConfig(0, Clients.freePort()))
      implicit val config = first.config
      try {
        publishStringMessageToKafka("orders", "tea")
        first.broker.shutdown()
        first.broker.startup()
        publishStringMessageToKafka("orders", "milk")
        first.broker.shutdown()
        assert(Brokers.onOttla == 0)
        EmbeddedKafka.startKafka(first.logsDirs)
        assert(consumeNumberStringMessagesFrom("orders", 2) == List("tea", "milk"))
      } finally EmbeddedKafka.stop()
      assert(!Files.exists(first.logsDirs) && Brokers.onOttla == 0)
    }
  }
}

class ContainerUnderMunit extends munit.FunSuite {
  val kafka = new KafkaContainer("apache/kafka:3.9.1")

  test("it starts") {
    kafka.start()
    assertEquals(Clients.send(kafka.getBootstrapServers, "orders", "tea").offset, 0L)
  }
}

class EmbeddedUnderMunit extends munit.FunSuite with EmbeddedKafka {
  test("it starts") {
    withRunningKafkaOnFoundPort(EmbeddedKafkaConfig(0, 0))(_ => println(s"on Ottla: ${Brokers.onOttla}"))
  }
}

/** Runs a suite through the interface of sbt. */
object Framework {
  def main(arguments: Array[String]): Unit = {
    val framework = new org.scalatest.tools.Framework
    val runner = framework.runner(Array(), Array(), getClass.getClassLoader)
    val suite = new TaskDef(arguments(0), framework.fingerprints()(0), false, Array(new SuiteSelector))
    runner.tasks(Array(suite)).foreach(_.execute(_ => (), Array()))
    println(runner.done())
  }
}

// confluent-kafka-go with its serializers.
package main

import (
	"cmp"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type confluent struct {
	producer *kafka.Producer
	consumer *kafka.Consumer
	order    protoreflect.MessageDescriptor
}

func newConfluent() client {
	var files descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(must(os.ReadFile(os.Getenv("WORK")+"/descriptors")), &files))
	reading := kafka.ConfigMap{"bootstrap.servers": brokers, "group.id": "go", "enable.auto.commit": false, "fetch.wait.max.ms": 10}
	return confluent{
		producer: must(kafka.NewProducer(&kafka.ConfigMap{"bootstrap.servers": brokers})),
		consumer: must(kafka.NewConsumer(&reading)),
		order:    must(must(protodesc.NewFiles(&files)).FindFileByPath("order.proto")).Messages().ByName("Order"),
	}
}

func (c confluent) emptyOrder(t task) any {
	if t.Format == "PROTOBUF" {
		return dynamicpb.NewMessage(c.order)
	}
	return &Order{}
}

func (c confluent) write(t task) {
	registry := must(schemaregistry.NewClient(schemaregistry.NewConfig(t.URL)))
	config := serde.SerializerConfig{
		AutoRegisterSchemas:   t.Register,
		NormalizeSchemas:      t.Normalize,
		UseLatestVersion:      t.Latest,
		UseLatestWithMetadata: t.Metadata,
		UseSchemaID:           cmp.Or(t.ID, -1),
	}
	var serializer serde.Serializer
	var base *serde.BaseSerializer
	switch t.Format {
	case "AVRO":
		made := must(avrov2.NewSerializer(registry, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: config}))
		serializer, base = made, &made.BaseSerializer
	case "JSON":
		validating := jsonschema.SerializerConfig{SerializerConfig: config, EnableValidation: true}
		made := must(jsonschema.NewSerializer(registry, serde.ValueSerde, &validating))
		serializer, base = made, &made.BaseSerializer
	case "PROTOBUF":
		made := must(protobuf.NewSerializer(registry, serde.ValueSerde, &protobuf.SerializerConfig{SerializerConfig: config}))
		serializer, base = made, &made.BaseSerializer
	}
	if t.Header {
		base.SchemaIDSerializer = serde.HeaderSchemaIDSerializer
	}
	headers, payload, err := serializer.SerializeWithHeaders(t.Topic, t.valueIn(c.emptyOrder(t)))
	check(err)
	record := kafka.Message{TopicPartition: kafka.TopicPartition{Topic: &t.Topic}, Value: payload, Headers: headers}
	delivery := make(chan kafka.Event, 1)
	check(c.producer.Produce(&record, delivery))
	// By itself librdkafka asks for a new topic only once a second.
	must(c.producer.GetMetadata(&t.Topic, false, int(patience.Milliseconds())))
	check((<-delivery).(*kafka.Message).TopicPartition.Error)
}

func (c confluent) read(t task) any {
	check(c.consumer.Assign([]kafka.TopicPartition{{Topic: &t.Topic}}))
	must(c.consumer.GetMetadata(&t.Topic, false, int(patience.Milliseconds())))
	record := must(c.consumer.ReadMessage(patience))
	check(c.consumer.Unassign())
	registry := must(schemaregistry.NewClient(schemaregistry.NewConfig(t.URL)))
	var deserializer serde.Deserializer
	switch t.Format {
	case "AVRO":
		deserializer = must(avrov2.NewDeserializer(registry, serde.ValueSerde, avrov2.NewDeserializerConfig()))
	case "JSON":
		deserializer = must(jsonschema.NewDeserializer(registry, serde.ValueSerde, &jsonschema.DeserializerConfig{EnableValidation: true}))
	case "PROTOBUF":
		deserializer = must(protobuf.NewDeserializer(registry, serde.ValueSerde, protobuf.NewDeserializerConfig()))
	}
	order := c.emptyOrder(t)
	check(deserializer.DeserializeWithHeadersInto(t.Topic, record.Headers, record.Value, order))
	return order
}

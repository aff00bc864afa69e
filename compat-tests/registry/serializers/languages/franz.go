// franz-go with its package sr. That leaves the formats to other libraries, which here know only what the registry has answered.
package main

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/santhosh-tekuri/jsonschema/v5"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

type franz struct {
	producer *kgo.Client
	header   *sr.ConfluentHeader
}

func newFranz() client {
	return franz{must(kgo.NewClient(kgo.SeedBrokers(brokers), kgo.AllowAutoTopicCreation())), new(sr.ConfluentHeader)}
}

// A session is the registry as one task sees it. franz-go takes a schema context apart from the URL.
type session struct {
	*sr.Client
	ctx context.Context
}

func newSession(t task) session {
	ctx := context.Background()
	url, name, hasContext := strings.Cut(t.URL, "/contexts/")
	if hasContext {
		ctx = sr.InContext(ctx, name)
	}
	if t.Normalize {
		ctx = sr.WithParams(ctx, sr.Normalize)
	}
	return session{must(sr.NewClient(sr.URLs(url))), ctx}
}

func (f franz) write(t task) {
	registry, subject := newSession(t), t.Topic+"-value"
	var version sr.SubjectSchema
	switch {
	case t.Register:
		version = must(registry.CreateSchema(registry.ctx, subject, t.Schema))
	case t.Latest:
		version = must(registry.SchemaByVersion(registry.ctx, subject, -1))
	case t.ID != 0:
		version = sr.SubjectSchema{ID: t.ID, Schema: must(registry.SchemaByID(registry.ctx, t.ID))}
	default:
		version = must(registry.LookupSchema(registry.ctx, subject, t.Schema))
	}
	codec, record := registry.codecOf(version.Schema), kgo.Record{Topic: t.Topic}
	order := t.valueIn(codec.order)
	if t.Header {
		record.Headers = []kgo.RecordHeader{{Key: "__value_schema_id", Value: must(f.header.AppendEncodeGUID(nil, version.GUID, codec.index))}}
		record.Value = must(codec.encode(order))
	} else {
		record.Value = must(sr.Encode(order, f.header, version.ID, codec.index, codec.encode))
	}
	check(f.producer.ProduceSync(registry.ctx, &record).FirstErr())
}

func (f franz) read(t task) any {
	consumer := must(kgo.NewClient(kgo.SeedBrokers(brokers), kgo.ConsumeTopics(t.Topic)))
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	fetches := consumer.PollRecords(ctx, 1)
	check(fetches.Err())
	record, registry := fetches.Records()[0], newSession(t)
	if len(record.Headers) > 0 {
		guid, _, err := f.header.DecodeGUID(record.Headers[0].Value)
		check(err)
		codec := registry.codecOf(must(registry.SchemaByGUID(registry.ctx, guid)).Schema)
		check(codec.decode(record.Value, codec.order))
		return codec.order
	}
	serde := sr.NewSerde()
	id, _, err := serde.DecodeID(record.Value)
	check(err)
	codec := registry.codecOf(must(registry.SchemaByID(registry.ctx, id)))
	serde.Register(id, codec.order, sr.DecodeFn(codec.decode), sr.Index(codec.index...))
	check(serde.Decode(record.Value, codec.order))
	return codec.order
}

type codec struct {
	order  any
	index  []int
	encode func(any) ([]byte, error)
	decode func([]byte, any) error
}

func (s session) codecOf(schema sr.Schema) codec {
	references := map[string]string{}
	for _, reference := range schema.References {
		references[reference.Name] = must(s.SchemaTextByVersion(s.ctx, reference.Subject, reference.Version))
	}
	switch schema.Type {
	case sr.TypeProtobuf:
		return protobufCodec(schema.Schema, references)
	case sr.TypeJSON:
		return jsonCodec(schema.Schema, references)
	}
	return avroCodec(schema.Schema, references)
}

func avroCodec(text string, references map[string]string) codec {
	var names avro.SchemaCache
	for _, reference := range references {
		must(avro.ParseWithCache(reference, "", &names))
	}
	schema := must(avro.ParseWithCache(text, "", &names))
	return codec{
		order:  &Order{},
		encode: func(order any) ([]byte, error) { return avro.Marshal(schema, order) },
		decode: func(payload []byte, order any) error { return avro.Unmarshal(schema, payload, order) },
	}
}

func jsonCodec(text string, files map[string]string) codec {
	files["order.json"] = text
	compiler := jsonschema.NewCompiler()
	for name, file := range files {
		check(compiler.AddResource(name, strings.NewReader(file)))
	}
	schema := must(compiler.Compile("order.json"))
	decode := func(payload []byte, order any) error {
		check(json.Unmarshal(payload, order))
		return schema.Validate(*order.(*any))
	}
	return codec{order: new(any), encode: json.Marshal, decode: decode}
}

func protobufCodec(text string, files map[string]string) codec {
	files["order.proto"] = text
	sources := protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(files)}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&sources)}
	message := must(compiler.Compile(context.Background(), "order.proto"))[0].Messages().ByName("Order")
	return codec{
		order:  dynamicpb.NewMessage(message),
		index:  []int{message.Index()},
		encode: func(order any) ([]byte, error) { return proto.Marshal(order.(proto.Message)) },
		decode: func(payload []byte, order any) error { return proto.Unmarshal(payload, order.(proto.Message)) },
	}
}

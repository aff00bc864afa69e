// clients confluent|franz : answers each task of ../task.py with a line of JSON.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

const patience = 30 * time.Second

var brokers = os.Getenv("BROKERS")

type task struct {
	URL, Format, Topic                  string
	Value                               *json.RawMessage
	Schema                              sr.Schema
	Register, Normalize, Latest, Header bool
	Metadata                            map[string]string
	ID                                  int
}

// An Order is the value in Avro and JSON. Confluent's serializers derive their schemas from it.
type Order struct {
	ID       int32    `avro:"id" json:"id"`
	Item     string   `avro:"item" json:"item"`
	Customer Customer `avro:"customer" json:"customer"`
}

type Customer struct {
	Name string `avro:"name" json:"name"`
}

// A client panics with the error of a task that fails.
type client interface {
	write(task)
	read(task) any
}

func main() {
	chosen := map[string]func() client{"confluent": newConfluent, "franz": newFranz}[os.Args[1]]()
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var next task
		check(input.Decode(&next))
		check(json.NewEncoder(os.Stdout).Encode(perform(chosen, next)))
	}
}

func perform(c client, t task) (answer map[string]any) {
	defer func() {
		if failure := recover(); failure != nil {
			answer = map[string]any{"error": fmt.Sprint(failure)}
		}
	}()
	if t.Value != nil {
		c.write(t)
		return map[string]any{}
	}
	value := c.read(t)
	if message, isProtobuf := value.(proto.Message); isProtobuf {
		value = json.RawMessage(must(protojson.Marshal(message)))
	}
	return map[string]any{"value": value}
}

// valueIn fills an empty order with the task's value.
func (t task) valueIn(order any) any {
	if message, isProtobuf := order.(proto.Message); isProtobuf {
		check(protojson.Unmarshal(*t.Value, message))
	} else {
		check(json.Unmarshal(*t.Value, order))
	}
	return order
}

func check(err error) {
	// franz-go's message lacks the code.
	if refusal, isRefusal := errors.AsType[*sr.ResponseError](err); isRefusal {
		err = fmt.Errorf("%d: %w", refusal.ErrorCode, err)
	}
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

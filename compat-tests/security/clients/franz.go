// franz LOGIN : writes a record with franz-go, reads it in a group and prints it. real_clients.py describes the login.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	var login struct{ Bootstrap, Topic, Mechanism, User, Password, Authority, Certificate, Key string }
	check(json.Unmarshal([]byte(os.Args[1]), &login))
	options := []kgo.Opt{kgo.SeedBrokers(login.Bootstrap), kgo.ConsumerGroup(login.Topic), kgo.ConsumeTopics(login.Topic)}
	if login.Mechanism != "" {
		options = append(options, kgo.SASL(map[string]sasl.Mechanism{
			"PLAIN":         plain.Auth{User: login.User, Pass: login.Password}.AsMechanism(),
			"SCRAM-SHA-256": scram.Auth{User: login.User, Pass: login.Password}.AsSha256Mechanism(),
			"SCRAM-SHA-512": scram.Auth{User: login.User, Pass: login.Password}.AsSha512Mechanism(),
			"OAUTHBEARER":   oauth.Auth{Token: login.Password}.AsMechanism(),
		}[login.Mechanism]))
	}
	if login.Authority != "" {
		authority, err := os.ReadFile(login.Authority)
		check(err)
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(authority)
		if login.Key != "" {
			pair, err := tls.LoadX509KeyPair(login.Certificate, login.Key)
			check(err)
			config.Certificates = []tls.Certificate{pair}
		}
		options = append(options, kgo.DialTLSConfig(config))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	check(client.ProduceSync(context.Background(), &kgo.Record{Topic: login.Topic, Value: []byte(login.Topic)}).FirstErr())
	fetches := client.PollRecords(context.Background(), 1)
	check(fetches.Err())
	fmt.Println(string(fetches.Records()[0].Value))
}

// sarama LOGIN : writes a record with sarama, reads it and prints it. ../../real_clients.py describes the login.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

type conversation struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *conversation) Begin(user, password, authorizationID string) error {
	c.ClientConversation = must(c.hash.NewClient(user, password, authorizationID)).NewConversation()
	return nil
}

type token string

func (t token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

func main() {
	var login struct{ Bootstrap, Topic, Mechanism, User, Password, Authority, Certificate, Key string }
	must(0, json.Unmarshal([]byte(os.Args[1]), &login))
	config := sarama.NewConfig()
	config.Producer.Return.Successes, config.Producer.Retry.Max, config.Metadata.Retry.Max = true, 100, 100
	sasl := &config.Net.SASL
	sasl.Enable, sasl.Mechanism = login.Mechanism != "", sarama.SASLMechanism(login.Mechanism)
	sasl.User, sasl.Password, sasl.TokenProvider = login.User, login.Password, token(login.Password)
	hash := map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}[login.Mechanism]
	sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{hash: hash} }
	if login.Authority != "" {
		settings := &tls.Config{RootCAs: x509.NewCertPool()}
		settings.RootCAs.AppendCertsFromPEM(must(os.ReadFile(login.Authority)))
		if login.Key != "" {
			settings.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(login.Certificate, login.Key))}
		}
		config.Net.TLS.Enable, config.Net.TLS.Config = true, settings
	}
	client := must(sarama.NewClient([]string{login.Bootstrap}, config))
	record := &sarama.ProducerMessage{Topic: login.Topic, Value: sarama.StringEncoder(login.Topic)}
	_, _, err := must(sarama.NewSyncProducerFromClient(client)).SendMessage(record)
	must(0, err)
	reader := must(must(sarama.NewConsumerFromClient(client)).ConsumePartition(login.Topic, 0, sarama.OffsetOldest))
	fmt.Println(string((<-reader.Messages()).Value))
}

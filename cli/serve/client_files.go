package serve

import (
	"bytes"
	"path/filepath"
	"strconv"
	"strings"
	"text/template"

	"github.com/balsa-broker/balsa/cli/base"
)

// clientFiles holds the values for the sample configurations of common clients. The generated files contain the
// password.
type clientFiles struct {
	Brokers        []string // HOST:PORT
	User, Password string
	CA             string // path of the CA certificate
}

// ClientProperties is the file for Java's clients, and for balsa's own commands.
const ClientProperties = "client.properties"

// clientTemplates holds one template for each generated file.
var clientTemplates = []struct{ name, about, text string }{
	{
		ClientProperties, "for Java's clients, Kafka's own tools and balsa --client-config",
		`{{properties .Brokers .User .Password .CA}}`,
	},
	{"client-librdkafka.conf", "for librdkafka: kcat -F, and the clients for Python, Go, .NET and others", `bootstrap.servers={{list .Brokers}}
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-256
sasl.username={{.User}}
sasl.password={{.Password}}
ssl.ca.location={{.CA}}
`},
	{"client-franz-go.go", "for franz-go: a program that lists the brokers", `//go:build ignore

// Lists the brokers: go mod init example && go get github.com/twmb/franz-go github.com/twmb/franz-go/pkg/kadm && go run client-franz-go.go
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func main() {
	authority, err := os.ReadFile({{quote .CA}})
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	client, err := kgo.NewClient(
		kgo.SeedBrokers({{range $i, $b := .Brokers}}{{if $i}}, {{end}}{{quote $b}}{{end}}),
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.SASL(scram.Auth{User: {{quote .User}}, Pass: {{quote .Password}}}.AsSha256Mechanism()),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	brokers, err := kadm.NewClient(client).ListBrokers(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	for _, b := range brokers {
		fmt.Println(b.NodeID, b.Host, b.Port)
	}
}
`},
	{"client-pika.py", "for pika, over AMQP: a program that sends a message and gets it", `# Sends a message to a queue and gets it: pip install pika && python3 client-pika.py
import ssl

import pika

parameters = pika.ConnectionParameters(
    host={{quote (host (index .Brokers 0))}},
    port={{port (index .Brokers 0)}},  # Kafka's port takes AMQP clients, too
    credentials=pika.PlainCredentials({{quote .User}}, {{quote .Password}}),
    ssl_options=pika.SSLOptions(ssl.create_default_context(cafile={{quote .CA}}), {{quote (host (index .Brokers 0))}}),
)
with pika.BlockingConnection(parameters) as connection:
    channel = connection.channel()
    channel.queue_declare("greetings", durable=True)
    channel.basic_publish("", "greetings", b"hello")
    _, _, body = channel.basic_get("greetings", auto_ack=True)
    print(body.decode())
`},
}

// files renders all templates.
func (f clientFiles) files() ([]certFile, error) {
	f.CA = filepath.ToSlash(f.CA)
	functions := template.FuncMap{
		"list": func(all []string) string { return strings.Join(all, ",") }, "quote": strconv.Quote, "host": hostOf,
		"properties": base.ClientProperties,
		"port":       func(address string) string { return address[strings.LastIndexByte(address, ':')+1:] },
	}
	var out []certFile
	for _, t := range clientTemplates {
		parsed, err := template.New(t.name).Funcs(functions).Parse(t.text)
		if err != nil {
			return nil, err
		}
		var b bytes.Buffer
		if err := parsed.Execute(&b, f); err != nil {
			return nil, err
		}
		out = append(out, certFile{name: t.name, content: b.Bytes(), description: t.about})
	}
	return out, nil
}

//go:build cgo

package runtimes

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/balsa-broker/balsa/internal/testkit"
)

type goOrder struct {
	Item     string `avro:"item" json:"item"`
	Customer struct {
		Name string `avro:"name" json:"name"`
	} `avro:"customer" json:"customer"`
}

// goSerializer uses the serializers of confluent-kafka-go, and franz-go for the records.
func goSerializer(*testing.T) serializer {
	return serializer{
		write: func(t *testing.T, j job) {
			registry, producer := goRegistry(t, j), j.cluster.reader(t)
			for topic, v := range j.Topics {
				s, value := newGoSerializer(t, registry, topic, v)
				headers, payload, err := s.SerializeWithHeaders(topic, value)
				testkit.Must(t, err)
				r := &kgo.Record{Topic: topic, Value: payload}
				for _, h := range headers {
					r.Headers = append(r.Headers, kgo.RecordHeader(h))
				}
				testkit.Must(t, producer.ProduceSync(deadline(t), r).FirstErr())
			}
		},
		read: func(t *testing.T, j job) map[string]any {
			registry, values := goRegistry(t, j), map[string]any{}
			for topic, r := range j.records(t) {
				text, err := goDeserialize(t, registry, r, j.Topics[topic])
				values[topic] = parseValue(string(text))
				if err != nil {
					values[topic] = fmt.Sprint(err)
				}
			}
			return values
		},
	}
}

func goRegistry(t *testing.T, j job) schemaregistry.Client {
	config := schemaregistry.NewConfig(j.Registry)
	if j.CAFile != "" {
		config = schemaregistry.NewConfigWithBasicAuthentication(j.Registry, j.User, j.Password)
		config.SslCaLocation = j.CAFile
	}
	config.RequestTimeoutMs = int(patience.Milliseconds())
	registry, err := schemaregistry.NewClient(config)
	testkit.Must(t, err)
	t.Cleanup(func() { registry.Close() })
	return registry
}

func goMessageType(t *testing.T, v variant) protoreflect.MessageType {
	typ, err := compileProtos(t).AsResolver().FindMessageByName(protoreflect.FullName(v.Message))
	testkit.Must(t, err)
	return typ
}

// newGoSerializer returns the serializer of a variant, and the value for it.
func newGoSerializer(t *testing.T, registry schemaregistry.Client, topic string, v variant) (serde.Serializer, any) {
	config := *serde.NewSerializerConfig()
	config.NormalizeSchemas = v.Normalize
	framing := serde.PrefixSchemaIDSerializer
	if v.Header {
		framing = serde.HeaderSchemaIDSerializer
	}
	if v.Type == "PROTOBUF" {
		message := goMessageType(t, v).New().Interface()
		testkit.Must(t, protojson.Unmarshal(v.Value, message))
		s, err := protobuf.NewSerializer(registry, serde.ValueSerde,
			&protobuf.SerializerConfig{SerializerConfig: config})
		testkit.Must(t, err)
		s.SchemaIDSerializer = framing
		return s, message
	}

	// The schemas that the library derives from Go types have no references.
	config.AutoRegisterSchemas, config.UseLatestVersion = false, true
	_, err := registry.Register(v.Import, schemaregistry.SchemaInfo{SchemaType: v.Type, Schema: v.ImportText}, false)
	testkit.Must(t, err)
	references := []schemaregistry.Reference{{Name: v.Import, Subject: v.Import, Version: 1}}
	_, err = registry.Register(topic+"-value",
		schemaregistry.SchemaInfo{SchemaType: v.Type, Schema: v.Text, References: references}, false)
	testkit.Must(t, err)
	order := new(goOrder)
	testkit.Must(t, json.Unmarshal(v.Value, order))
	if v.Type == "AVRO" {
		s, err := avrov2.NewSerializer(registry, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: config})
		testkit.Must(t, err)
		s.SchemaIDSerializer = framing
		return s, order
	}
	s, err := jsonschema.NewSerializer(registry, serde.ValueSerde,
		&jsonschema.SerializerConfig{SerializerConfig: config, EnableValidation: true})
	testkit.Must(t, err)
	s.SchemaIDSerializer = framing
	return s, order
}

// goDeserialize returns the value of a record as JSON.
func goDeserialize(t *testing.T, registry schemaregistry.Client, r *kgo.Record, v variant) (_ []byte, err error) {
	defer func() {
		if p := recover(); p != nil { // The library does not check message indexes.
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	var headers []kafka.Header
	for _, h := range r.Headers {
		headers = append(headers, kafka.Header(h))
	}
	if v.Type == "PROTOBUF" {
		d, err := protobuf.NewDeserializer(registry, serde.ValueSerde, protobuf.NewDeserializerConfig())
		testkit.Must(t, err)
		testkit.Must(t, d.ProtoRegistry.RegisterMessage(goMessageType(t, v)))
		message, err := d.DeserializeWithHeaders(r.Topic, headers, r.Value)
		if err != nil {
			return nil, err
		}
		return protojson.Marshal(message.(proto.Message))
	}
	var d serde.Deserializer
	if v.Type == "AVRO" {
		d, err = avrov2.NewDeserializer(registry, serde.ValueSerde, avrov2.NewDeserializerConfig())
	} else {
		d, err = jsonschema.NewDeserializer(registry, serde.ValueSerde, jsonschema.NewDeserializerConfig())
	}
	testkit.Must(t, err)
	var order goOrder
	if err := d.DeserializeWithHeadersInto(r.Topic, headers, r.Value, &order); err != nil {
		return nil, err
	}
	return json.Marshal(order)
}

package mirror_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

func (b *broker) registry() *sr.Client {
	cl, err := sr.NewClient(sr.URLs(b.api.Root + api.RegistryPath))
	testkit.Must(b.t, err)
	return cl
}

// tryRegister registers a schema that has the topic's name.
func (b *broker) tryRegister(topic string) (int, error) {
	schema := sr.Schema{Schema: fmt.Sprintf(`{"type":"record","name":%q,"fields":[]}`, topic)}
	return b.registry().RegisterSchema(b.t.Context(), topic+"-value", schema, -1, -1)
}

func (b *broker) register(topic string) int {
	b.t.Helper()
	id, err := b.tryRegister(topic)
	testkit.Must(b.t, err)
	return id
}

func (b *broker) awaitSchema(id int, topic string) {
	b.t.Helper()
	testkit.UntilOK(b.t, "the schema of "+topic, func() error {
		s, err := b.registry().SchemaByID(b.t.Context(), id)
		return errors.Join(err, equal(strings.Contains(s.Schema, topic), true))
	})
}

func (b *broker) refusesSchemas() {
	b.t.Helper()
	_, err := b.tryRegister("refused")
	if e, ok := errors.AsType[*sr.ResponseError](err); !ok || e.ErrorCode != 42205 {
		b.t.Fatalf("a registration in a copy: %v", err)
	}
}

func TestSchemaIDsSurviveResetReversalAndFailover(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	first.produce("orders", "older than the validation")
	first.set("orders", config.ValueValidation, new("true"))
	orders := first.register("orders")

	second.create(first.address, 2)
	second.reads("orders", "0:older than the validation")
	second.awaitSchema(orders, "orders")
	second.refusesSchemas()
	second.do(api.MirrorReset, api.MirrorChange{Topics: "_schemas"})
	second.awaitCopied(2)
	second.awaitSchema(orders, "orders")

	second.reverse()
	first.refusesSchemas()
	failsWith(t, second.tryProduce("_schemas", "v"), "POLICY_VIOLATION")
	failsWith(t, second.tryProduce("orders", "v"), "INVALID_RECORD")
	second.produce("orders", string(frame.Ref{ID: int32(orders)}.Append(nil)))
	payments := second.register("payments")
	first.awaitSchema(payments, "payments")

	second.stop()
	first.do(api.MirrorFailover, all)
	first.awaitState(api.MirrorPromoted)
	if id := first.register("refunds"); id < payments+10_000 {
		t.Errorf("after the ID %d and a failover, a schema gets the ID %d", payments, id)
	}
	testkit.Must(t, equal(first.register("orders"), orders))
}

func TestMirrorExplainsMissingAndConflictingSchemas(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	src.createTopic("orders", 1, map[string]*string{config.ValueValidation: new("true")})
	id := src.register("orders")
	findings := func(topics string) error {
		report, err := b.api.CheckMirror(t.Context(), api.MirrorCheckRequest{Settings: map[string]string{
			config.MirrorBootstrap: src.address, config.MirrorTopicsInclude: topics,
		}})
		testkit.Must(t, err)
		return fmt.Errorf("%v", report.Findings)
	}
	if found := findings(".*"); strings.Contains(found.Error(), "schema") {
		t.Errorf("a complete mirror: %v", found)
	}
	failsWith(t, findings("orders"), "Select _schemas with --topics")
	partial := startBroker(t)
	partial.create(src.address, 1, config.MirrorTopicsInclude, "orders")
	partial.awaitGap("schemas:_schemas", api.SeverityNote)

	const advice = "balsa topic alter _schemas -c balsa.schema.registry=false"
	b.register("local")
	failsWith(t, findings(".*"), advice)
	b.create(src.address, 1)
	reset := api.MirrorChange{Topics: "_schemas", Force: true}
	b.refuses(api.MirrorReset, reset, advice)
	b.awaitSchema(id, "local")
	b.set("_schemas", config.SchemaRegistry, new("false"))
	b.do(api.MirrorReset, reset)
	b.awaitSchema(id, "orders")
	b.do(api.MirrorDelete, api.MirrorChange{DeleteTopics: true})
}

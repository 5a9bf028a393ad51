//go:build integration

package mirrors

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// storedSchema is the value of a record in Confluent's topic. Records of other types have no ID.
type storedSchema struct {
	Subject, Schema string
	ID              int
}

// loadSchemas writes the recorded topic of Confluent's registry. It returns the schemas of the default context that
// were not permanently deleted, and the highest ID that was ever used there.
func (k *kafka) loadSchemas(t *testing.T) (schemas map[string]storedSchema, highest int) {
	recorded, err := os.ReadFile("../../service/schema/testdata/schemas-topic.jsonl")
	testkit.Must(t, err)
	k.createTopic(t, "_schemas", 1, "cleanup.policy=compact")
	schemas = map[string]storedSchema{}
	var records []*kgo.Record
	for line := range strings.Lines(string(recorded)) {
		r := decode[struct{ Key, Value string }](t, line)
		next := &kgo.Record{Topic: "_schemas", Key: []byte(r.Key)}
		records = append(records, next)
		if r.Value == "" {
			delete(schemas, r.Key)
			continue
		}
		next.Value = []byte(r.Value)
		if s := decode[storedSchema](t, r.Value); s.ID > 0 && !strings.HasPrefix(s.Subject, ":.") {
			schemas[r.Key], highest = s, max(highest, s.ID)
		}
	}
	if len(schemas) == 0 {
		t.Fatal("the recording has no schemas")
	}
	testkit.Must(t, k.client.ProduceSync(deadline(t), records...).FirstErr())
	return schemas, highest
}

func (k *kafka) testSchemasMove(t *testing.T) {
	schemas, highest := k.loadSchemas(t)
	target, ctx := k.startTarget(t, password), deadline(t)
	target.mirror(t, "old", "--topics", "_schemas")
	root := "http://" + target.Nodes[0].HTTPAddr
	registry, err := sr.NewClient(sr.URLs(root + api.RegistryPath))
	testkit.Must(t, err)
	register := func() (int, error) {
		return registry.RegisterSchema(ctx, "new", sr.Schema{Schema: `{"type":"fixed","name":"New","size":1}`}, -1, -1)
	}
	keepsIDs := func() {
		t.Helper()
		for _, want := range schemas {
			if got, err := registry.SchemaByID(ctx, want.ID); err != nil || got.Schema != want.Schema {
				t.Errorf("ID %d: got %q, %v, want %q", want.ID, got.Schema, err, want.Schema)
			}
		}
	}
	refusesChanges := func() {
		t.Helper()
		_, err := register()
		if e, ok := errors.AsType[*sr.ResponseError](err); !ok || e.ErrorCode != 42205 {
			t.Fatalf("a change before the adoption: %v", err)
		}
	}
	keepsIDs()
	refusesChanges()
	target.run(t, "mirror", "promote", "old", "--wait")
	refusesChanges()
	_, err = api.Client{Root: root}.AdoptRegistry(ctx, "")
	testkit.Must(t, err)
	if id, err := register(); err != nil || id <= highest {
		t.Errorf("a new schema gets the ID %d, and Confluent has used %d: %v", id, highest, err)
	}
	keepsIDs()
}

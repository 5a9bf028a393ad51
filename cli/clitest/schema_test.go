package clitest

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"golang.org/x/text/encoding/unicode"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	orderSchema = `{"type":"record","name":"Order","doc":"café",
"fields":[{"name":"id","type":"int"},{"name":"note","type":["null","string"],"default":null}]}`
	moneySchema = "// An amount\nsyntax = \"proto3\";\npackage shop;\nmessage Money { int32 cents = 1; }\n"
	noteSchema  = `{"type":"object","properties":{"text":{"type":"string"}},"additionalProperties":false}`
)

// answers runs a command with an input, and checks its exit code and that either stream has the given texts.
func (c commands) answers(input, line string, code int, says ...string) {
	c.t.Helper()
	got, stdout, stderr := c.runWith(input, line)
	lacks := func(s string) bool { return !strings.Contains(squeezed(stdout+stderr), s) }
	if got != code || slices.ContainsFunc(says, lacks) {
		c.t.Errorf("balsa %s: exit code %d, want %d and %q\n%s%s", line, got, code, says, stdout, stderr)
	}
}

func TestSchemaLifeCycle(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("schema list -o json", "[]")
	c.answers(orderSchema, "schema check orders-value", 0, "compatible", "no versions")
	c.answers(`"nonsense"`, "schema check orders-value", base.ExitUsage, "nonsense")
	c.answers(orderSchema, "schema register orders-value", 0, ": registered as version 1, ID 1 (AVRO)")
	c.answers(c.must("schema get orders-value"), "schema register orders-value", 0, "already registered as version 1")
	c.answers("a:b", "produce _schemas -K :", base.ExitFailed, "holds the schema registry")
	c.answers("", "topic empty _schemas --yes", base.ExitFailed, "holds the schema registry")

	changed := strings.Replace(orderSchema, `"id"`, `"customer"`, 1)
	c.answers(changed, "schema check orders-value", base.ExitUnhealthy, "customer")
	c.answers(changed, "schema register orders-value", base.ExitFailed, "customer")
	c.must("schema config orders-value --compatibility none --normalize --mode readonly", "NONE true STRICT READONLY")
	c.answers(changed, "schema register orders-value", base.ExitFailed, "READONLY")
	c.must("schema config orders-value --mode readwrite --normalize=false", "NONE false STRICT READWRITE")
	c.answers(changed, "schema register orders-value", 0, "version 2, ID 2")
	c.must("schema config orders-value --reset", "BACKWARD false STRICT READWRITE")
	c.fails("schema config . --compatibility none", base.ExitFailed, "reserved")
	c.answers("", "schema config order", 0, `"order" has no versions`)
	c.must("schema config", "(default) BACKWARD")
	c.must("schema get orders-value:1", `"name": "id"`)
	c.fails("schema get orders-value:3", base.ExitNotFound, "3")
	testkit.Until(t, "subjects are completed", func() bool {
		out := commands{t, ""}.must("__complete schema get --brokers " + c.addr + " or")
		return slices.Contains(strings.Fields(out), "orders-value")
	})

	c.feed("schema register a/b -r Order=orders-value:1", `{"type":"array","items":"Order"}`)
	c.answers("", "schema delete orders-value --dry-run", 0, "version 1 cannot be deleted")
	c.fails("schema delete orders-value", base.ExitFailed, "a/b")
	c.fails("schema delete orders-value:2", base.ExitNotFound, "--version")
	c.must("schema delete orders-value --version latest", "version 2 of orders-value: soft-deleted")
	c.must("schema list", "a/b 1 3 AVRO orders-value 1 1 AVRO")
	c.must("schema list orders-value --deleted", "orders-value 2 (deleted) 2")
	c.must("schema get --id 2", "customer")
	c.fails("schema delete orders-value --version 2 --permanent", base.ExitUsage, "--yes")
	c.must("schema delete orders-value --version 2 --permanent --yes", "deleted permanently")
	c.fails("schema get --id 2", base.ExitNotFound, "2")
}

func TestSchemaFilesAsEditorsSaveThem(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for name, schema := range map[string]string{"a.AVSC": orderSchema, "b.proto": moneySchema, "c.json": noteSchema} {
		c.feed("schema register "+name, schema)
		wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(schema)
		testkit.Must(t, err)
		for _, saved := range []string{
			wide, "\ufeff" + schema, strings.ReplaceAll(schema, "\n", "\r\n"), strings.ReplaceAll(schema, "\n", "\r"),
		} {
			path := filepath.Join(t.TempDir(), name)
			testkit.Must(t, os.WriteFile(path, []byte(saved), 0o600))
			c.must("schema register "+name+" "+path, "already registered")
		}
	}
	c.must("schema list", "AVRO b.proto", "PROTOBUF c.json", "JSON")
	latin := strings.Replace(orderSchema, "é", "\xe9", 1)
	c.answers(latin, "schema register a.AVSC --encoding windows-1252", 0, "already registered")
	for input, says := range map[string]string{
		latin: "--encoding", `{"type":"string"}`: "--type", " \n": "empty", "{\n,}": "line 2", "Obj\x01": "data file",
	} {
		c.answers(input, "schema register x", base.ExitUsage, says)
	}
}

func TestSchemaListWarnsAboutAForeignTopic(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.fails("schema adopt", base.ExitNotFound, "no topic _schemas")
	c.must("topic create _schemas -p 1 -c cleanup.policy=compact")
	c.feed("produce _schemas --key junk", "junk")
	c.answers("", "schema list", 0, "belongs to another registry", "1 unreadable record")
	c.answers(orderSchema, "schema register a", base.ExitFailed, "read-only")
	c.answers("", "schema adopt", base.ExitFailed, "has no schemas")
}

func TestTheOwnerOfTheRegistrysTopicChangesOnlyWithAlterOnTheCluster(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, map[string]string{
		"authorizer.class.name":          "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found": "true",
	})}
	c.feed("schema register s", `"int"`)
	c.must("topic create foreign -p 1 -c cleanup.policy=compact")
	c.answers("", "topic delete * --dry-run", base.ExitFailed, "foreign: would be deleted", "_schemas holds the schema")
	c.must("acl allow * describe,describe-configs --cluster")
	c.answers("", "topic alter foreign -c balsa.schema.registry=TRUE", base.ExitRefused)
	c.answers("", "topic alter _schemas -c balsa.schema.registry=false", base.ExitRefused)
	admin := kadm.NewClient(c.client())
	change := []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "balsa.schema.registry", Value: new("true")}}
	deleted, err := admin.AlterTopicConfigs(t.Context(), change, "_schemas")
	testkit.Must(t, err)
	replaced, err := admin.AlterTopicConfigsState(t.Context(), change, "foreign") // This request has no operations.
	testkit.Must(t, err)
	for _, r := range []kadm.AlterConfigsResponse{deleted[0], replaced[0]} {
		if !errors.Is(r.Err, kerr.ClusterAuthorizationFailed) {
			t.Errorf("%s: %v", r.Name, r.Err)
		}
	}
	c.must("topic alter _schemas -c balsa.schema.registry=true -c segment.ms=3600000")
}

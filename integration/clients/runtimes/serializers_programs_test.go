package runtimes

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/install"
)

const pythonSerializers = "confluent-kafka[avro,json,protobuf]"

// TestPrerequisites installs the serializers before the timed tests start.
func TestPrerequisites(t *testing.T) {
	installSerializers(t)
	installAMQP10(t)
	installZeroMQ(t)
}

// installSerializers returns the serializers that are available. Each of the others has a skipped subtest.
func installSerializers(t *testing.T) map[string]serializer {
	all := map[string]serializer{"balsa": {writeWithCommands, readWithCommands}}
	t.Run("install go", func(t *testing.T) { all["go"] = goSerializer(t) })
	t.Run("install python", func(t *testing.T) {
		all["python"] = programSerializer(installPythonSerializers(t), "serializers/client.py")
	})
	t.Run("install python-old", func(t *testing.T) {
		python := installPython(t, pythonSerializers, librdkafkaVersions[0],
			"fastavro==1.9.7", "jsonschema==4.22.0", "protobuf==4.25.8")
		all["python-old"] = programSerializer(python, "serializers/client.py")
	})
	t.Run("install node", func(t *testing.T) {
		node := installNodeSerializers(t)
		all["javascript"] = programSerializer(node, "serializers/client.js", "confluent")
		all["kafkajs"] = programSerializer(node, "serializers/client.js", "kafkajs")
	})
	return all
}

func installPythonSerializers(t *testing.T) (command []string) {
	return installPython(t, pythonSerializers, librdkafkaVersions[len(librdkafkaVersions)-1],
		"fastavro==1.16.0", "jsonschema==4.26.0", "protobuf==7.37.1")
}

// installNodeSerializers keeps its installation between runs, because Confluent's package needs hundreds of others.
func installNodeSerializers(t *testing.T) (command []string) {
	need(t, "nodejs npm", "node", "npm")
	hash := sha256.Sum256([]byte(readFile(t, "serializers/package-lock.json")))
	dir, err := install.Dir(fmt.Sprintf("node-serializers-%x", hash[:6]))
	skipIfUnavailable(t, err)
	unlock, err := install.Lock(t.Context(), dir)
	testkit.Must(t, err)
	defer unlock()
	if _, err := os.Stat(dir); err != nil {
		partial := dir + ".partial"
		testkit.Must(t, os.RemoveAll(partial))
		testkit.Must(t, os.CopyFS(partial, os.DirFS("serializers")))
		npmCI(t, partial)
		testkit.Must(t, os.Rename(partial, dir))
	}
	return []string{"env", "NODE_PATH=" + filepath.Join(dir, "node_modules"), "node"}
}

func programSerializer(interpreter []string, args ...string) serializer {
	do := func(t *testing.T, j job, action string) string {
		input, err := json.Marshal(j)
		testkit.Must(t, err)
		return pipe(t, string(input), slices.Concat(interpreter, args, []string{action})...)
	}
	return serializer{
		write: func(t *testing.T, j job) { do(t, j, "write") },
		read: func(t *testing.T, j job) (values map[string]any) {
			testkit.Must(t, json.Unmarshal([]byte(do(t, j, "read")), &values))
			return values
		},
	}
}

func writeWithCommands(t *testing.T, j job) {
	for topic, v := range j.Topics {
		typ := "--type=" + strings.ToLower(v.Type)
		j.cluster.pipe(t, v.ImportText, "schema", "register", v.Import, typ)
		j.cluster.pipe(t, v.Text, "schema", "register", topic+"-value", typ,
			"--reference", v.Import+"="+v.Import, fmt.Sprint("--normalize=", v.Normalize))
		produce := []string{"produce", topic, "--value-schema", "latest"}
		if v.Message != "" {
			produce = append(produce, "--message", v.Message)
		}
		j.cluster.pipe(t, string(v.Value)+"\n", produce...)
	}
}

func readWithCommands(t *testing.T, j job) map[string]any {
	values := map[string]any{}
	for topic := range j.Topics {
		values[topic] = parseValue(j.cluster.pipe(t, "", "consume", topic, "--decode", "--count=1"))
	}
	return values
}

// parseValue returns the value of a JSON text, or else the text in quotes.
func parseValue(text string) (value any) {
	if json.Unmarshal([]byte(text), &value) != nil {
		return fmt.Sprintf("%q", text)
	}
	return value
}
